openapi: 3.0.3
info:
  title: Capstan HTTP API
  version: "1"
  description: Strings and any commands at a consistency level per request, and the state of the cluster. See docs/reference/http.md.
servers:
  - url: http://127.0.0.1:8081
security: [{}, {basic: []}, {bearer: []}]

paths:
  /kv/{key}:
    parameters:
      - $ref: "#/components/parameters/key"
      - $ref: "#/components/parameters/consistency"
      - $ref: "#/components/parameters/w"
      - $ref: "#/components/parameters/r"
      - $ref: "#/components/parameters/timeout"
      - name: if-version
        in: query
        description: Fail with 412 unless the key has this version. `none` requires a missing key.
        schema: {type: string}
    get:
      operationId: getKey
      summary: Read a value
      responses:
        "200":
          description: The value and its version.
          headers:
            Capstan-Version: {description: The version of a raw response., schema: {type: string}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Entry"}}
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: putKey
      summary: Write a value
      parameters:
        - $ref: "#/components/parameters/idempotencyKey"
        - name: ttl
          in: query
          description: Seconds, or a duration such as `500ms` or `2h`.
          schema: {type: string, example: "60"}
      requestBody: {$ref: "#/components/requestBodies/Value"}
      responses:
        "200":
          description: The value and its new version.
          content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteKey
      summary: Delete a key of any type
      parameters:
        - $ref: "#/components/parameters/idempotencyKey"
      responses:
        "200":
          description: The key is deleted, so its value and version are null.
          content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}}
        default: {$ref: "#/components/responses/Error"}

  /batch:
    post:
      operationId: batch
      summary: Run several operations as one transaction
      parameters:
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/w"
        - $ref: "#/components/parameters/r"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/idempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            example: {operations: [{type: PUT, key: a, value: "1"}, {type: GET, key: a}]}
            schema:
              type: object
              required: [operations]
              properties:
                operations: {type: array, maxItems: 1000, items: {$ref: "#/components/schemas/Operation"}}
      responses:
        "200":
          description: All operations ran.
          content:
            application/json:
              schema:
                type: object
                required: [atomic, results]
                properties:
                  atomic: {type: boolean, description: Always true.}
                  results: {type: array, items: {$ref: "#/components/schemas/OperationResult"}}
        default: {$ref: "#/components/responses/Error"}

  /command:
    post:
      operationId: command
      summary: Run any command, a pipeline, or a transaction with conditions
      parameters:
        - {name: db, in: query, schema: {type: integer, minimum: 0, maximum: 15, default: 0, example: 1}}
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/w"
        - $ref: "#/components/parameters/r"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/idempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            example: {command: [HSET, h, f, v]}
            schema:
              type: object
              oneOf: [{required: [command]}, {required: [commands]}]
              properties:
                command: {$ref: "#/components/schemas/Command"}
                commands: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/Command"}}
                atomic: {type: boolean, description: Run the commands as one transaction. `if` implies it.}
                if:
                  type: array
                  description: Fail with 412 unless each of these reads has its result.
                  minItems: 1
                  maxItems: 1000
                  items:
                    type: object
                    required: [command, result]
                    properties:
                      command: {$ref: "#/components/schemas/Command"}
                      result: {$ref: "#/components/schemas/Result"}
      responses:
        "200":
          description: The `result` of `command`, or the `results` of `commands`, each of which may be an error.
          content:
            application/json:
              schema:
                type: object
                oneOf: [{required: [result]}, {required: [results]}]
                properties:
                  result: {$ref: "#/components/schemas/Result"}
                  results: {type: array, items: {$ref: "#/components/schemas/CommandResult"}}
        default: {$ref: "#/components/responses/Error"}

  /siblings/{key}:
    parameters:
      - $ref: "#/components/parameters/key"
      - $ref: "#/components/parameters/consistency"
      - $ref: "#/components/parameters/w"
      - $ref: "#/components/parameters/r"
      - $ref: "#/components/parameters/timeout"
      - {name: field, in: query, description: A hash field or sorted-set member., schema: {type: string}}
    get:
      operationId: listSiblings
      summary: List concurrent values
      parameters:
        - $ref: "#/components/parameters/writers"
      responses:
        "200":
          description: The siblings, newest last; none for a missing key.
          content:
            application/json:
              schema:
                type: object
                required: [key, context, siblings]
                properties:
                  key: {type: string}
                  key_encoding: {$ref: "#/components/schemas/Encoding"}
                  context: {type: string}
                  siblings: {type: array, items: {$ref: "#/components/schemas/Sibling"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: resolveSiblings
      summary: Replace the listed siblings with one value
      parameters:
        - $ref: "#/components/parameters/idempotencyKey"
        - {name: context, in: query, required: true, description: From listSiblings., schema: {type: string}}
      requestBody: {$ref: "#/components/requestBodies/Value"}
      responses:
        "200":
          description: The listed siblings are replaced. Any that arrived since then remain.
          content:
            application/json:
              schema:
                type: object
                required: [key, resolved]
                properties:
                  key: {type: string}
                  key_encoding: {$ref: "#/components/schemas/Encoding"}
                  resolved: {type: boolean}
        default: {$ref: "#/components/responses/Error"}

  /replicas/{key}:
    get:
      operationId: listReplicas
      summary: Show a key on each of its replicas, without repairing it
      parameters:
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/writers"
      responses:
        "200":
          description: One entry per home replica.
          content:
            application/json:
              schema:
                type: object
                required: [key, replicas]
                properties:
                  key: {type: string}
                  key_encoding: {$ref: "#/components/schemas/Encoding"}
                  replicas: {type: array, items: {$ref: "#/components/schemas/Replica"}}
        default: {$ref: "#/components/responses/Error"}

  /cluster/status:
    get:
      operationId: clusterStatus
      summary: The cluster as this node sees it
      responses:
        "200":
          description: Nodes and shards.
          content:
            application/json:
              schema:
                type: object
                required: [cluster_size, local_node_id, is_leader, nodes, shards]
                properties:
                  cluster_size: {type: integer}
                  local_node_id: {type: string}
                  is_leader: {type: boolean, description: This node leads at least one shard.}
                  nodes: {type: array, items: {$ref: "#/components/schemas/Node"}}
                  shards: {type: array, items: {$ref: "#/components/schemas/Shard"}}
        default: {$ref: "#/components/responses/Error"}

  /cluster/nodes:
    get:
      operationId: clusterNodes
      summary: List the nodes
      responses:
        "200":
          description: The nodes, by name.
          content:
            application/json:
              schema:
                type: object
                required: [nodes]
                properties:
                  nodes: {type: array, items: {$ref: "#/components/schemas/Node"}}
        default: {$ref: "#/components/responses/Error"}

  /cluster/leader:
    get:
      operationId: clusterLeader
      summary: The leader of one shard, by default shard 0
      parameters:
        - {name: shard, in: query, schema: {type: integer, example: 0}}
        - {name: key, in: query, description: Selects the shard of this key instead., schema: {type: string}}
      responses:
        "200":
          description: The leader.
          content:
            application/json:
              schema:
                type: object
                required: [shard, leader, address, term]
                properties:
                  shard: {type: integer}
                  leader: {type: string}
                  address: {type: string}
                  term: {type: integer}
        default: {$ref: "#/components/responses/Error"}

  /health:
    get:
      operationId: health
      summary: Succeeds while the process serves, also at `maxclients`
      security: []
      responses:
        "200": {$ref: "#/components/responses/Probe"}
        default: {$ref: "#/components/responses/Error"}

  /ready:
    get:
      operationId: ready
      summary: Succeeds while this node is ready for clients. See docs/reference/monitoring.md#readiness.
      parameters:
        - name: consistency
          in: query
          description: The level that the node must serve. The default is strong.
          schema: {type: string, enum: [strong, eventual, local], example: eventual}
        - name: r
          in: query
          description: With a weak level, the replicas that must answer, in place of the default quorums.
          schema: {type: string, example: local_quorum}
        - name: scope
          in: query
          description: With node, fail only if this node is cut off, or the level works in no shard. That suits a load balancer. The default is cluster.
          schema: {type: string, enum: [cluster, node], example: cluster}
        - name: strict
          in: query
          description: Also fail for an incomplete restore or import, damaged data and a full disk.
          schema: {type: string, enum: ["true", "false"], example: "true"}
      security: []
      responses:
        "200": {$ref: "#/components/responses/Probe"}
        default: {$ref: "#/components/responses/Error"}

  /metrics:
    get:
      operationId: metrics
      summary: Metrics for Prometheus
      responses:
        "200":
          description: The text exposition format.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    basic: {type: http, scheme: basic, description: An ACL user and its password.}
    bearer: {type: http, scheme: bearer, description: The password of the user `default`.}

  parameters:
    key: {name: key, in: path, required: true, description: Percent-encoded bytes., schema: {type: string}}
    writers: {name: writers, in: query, description: Adds the node and zone of each known writer., schema: {type: boolean}}
    consistency:
      name: consistency
      in: query
      description: The default comes from the user's ACL rule `consistency=` and the `consistency` directives.
      schema: {type: string, enum: [strong, eventual, local], example: eventual}
    w:
      name: w
      in: query
      description: Replicas that acknowledge a write. A number, `quorum`, `all`, `local_quorum` or `each_quorum`.
      schema: {type: string, example: quorum}
    r: {name: r, in: query, description: "Replicas that a read includes, as for w.", schema: {type: string, example: "1"}}
    idempotencyKey:
      name: Idempotency-Key
      in: header
      description: >-
        The request runs at STRONG. Within `once-ttl`, a repetition by the same user gets the first result.
        Otherwise the response has the header `Capstan-Idempotency`, with the value `ignored` or `partial`.
        At a weak level, a write that a retry would repeat gets 400.
      schema: {type: string}
    timeout:
      name: timeout
      in: query
      description: Milliseconds, or a duration such as `2s`.
      schema: {type: string, example: 2s}

  requestBodies:
    Value:
      required: true
      content:
        application/json:
          example: {value: apple}
          schema:
            type: object
            required: [value]
            properties:
              value: {type: string}
              encoding: {$ref: "#/components/schemas/Encoding"}
        application/octet-stream: {schema: {type: string, format: binary}}

  responses:
    Probe:
      description: The probe succeeded.
      content:
        application/json:
          schema:
            type: object
            required: [status]
            properties:
              status: {type: string}
              problems: {$ref: "#/components/schemas/Problems"}
    Error:
      description: |
        The member `applied` says whether the request took effect. docs/reference/errors.md explains the codes that RESP has too.

        | Status | Meaning | `code` | `applied` |
        |---|---|---|---|
        | 400 | Bad input | `BAD_REQUEST`, `NEEDS_CONNECTION`, or a command's own code such as `NOGROUP` | false, unless a request with an `ID` was executed earlier and its reply cannot be repeated |
        | 401 | A missing or wrong password | `NOAUTH`, `WRONGPASS` | false |
        | 403 | No permission, protected mode, or a foreign Host or Origin | `NOPERM`, `DENIED`, `FORBIDDEN_HOST`, `FORBIDDEN_ORIGIN` | false |
        | 404 | No such key, also for DELETE, or no such path | `NOT_FOUND`, `NO_SUCH_PATH` | false |
        | 405 | A wrong method | `METHOD_NOT_ALLOWED` | false |
        | 409 | The key has siblings or another type, or a request with `if` needs a new Idempotency-Key | `CONFLICT`, `WRONGTYPE`, `ABORTED` | false |
        | 412 | A failed condition | `MISMATCH` | false |
        | 413 | Too large | `TOO_LARGE` | false, unless a command that writes no data ran and its result was too large |
        | 503 | Unavailable, and safe to retry | `CLUSTERDOWN`, `TRYAGAIN`, `STALE`, `OVERLOADED`, `MISCONF`, `OOM`, `BUSY`, `CORRUPT`, `LOADING`, `READONLY`, `NOREPLICAS` | false |
        | 504 | The write missed its quorum, but is kept and spreads | `UNCERTAIN` | true |
        | 504 | The outcome is unknown | `UNCERTAIN`, or any code for a partly applied batch | null |

        A script that may write, and MIGRATE, can fail after they have had an effect. So their errors have `applied: null`, and
        504 in place of 503. A write to several shards and an administrative command also get that 504.
      content:
        application/json:
          schema:
            type: object
            required: [code, error, applied]
            properties:
              code: {type: string}
              error: {type: string}
              applied: {type: boolean, nullable: true, description: Null if unknown or if only a part was applied.}
              key: {type: string}
              key_encoding: {$ref: "#/components/schemas/Encoding"}
              problems: {$ref: "#/components/schemas/Problems"}
              atomic: {type: boolean}
              results: {type: array, items: {$ref: "#/components/schemas/OperationResult"}}

  schemas:
    Encoding: {type: string, enum: [base64], description: Responses have it where the bytes are not UTF-8.}
    Entry:
      type: object
      required: [key, value, version]
      properties:
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string, nullable: true}
        encoding: {$ref: "#/components/schemas/Encoding"}
        version: {type: string, nullable: true}
    Operation:
      type: object
      required: [type, key]
      properties:
        type: {type: string, enum: [PUT, GET, DELETE]}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string}
        encoding: {$ref: "#/components/schemas/Encoding"}
        ttl: {type: number, description: Seconds.}
    OperationResult:
      type: object
      description: The status and the body that the operation would get as a request of its own.
      required: [status, key]
      properties:
        status: {type: integer}
        key: {type: string}
        key_encoding: {$ref: "#/components/schemas/Encoding"}
        value: {type: string, nullable: true}
        encoding: {$ref: "#/components/schemas/Encoding"}
        version: {type: string, nullable: true}
        code: {type: string}
        error: {type: string}
        applied: {type: boolean, nullable: true}
    Command:
      type: array
      minItems: 1
      items:
        oneOf:
          - {type: string}
          - {type: number}
          - {type: object, required: [$base64], properties: {$base64: {type: string, format: byte}}}
    Result:
      description: >
        A RESP3 reply as any JSON value, null included. A value that JSON cannot express is an object with the one member
        `$base64`, `$integer`, `$double`, `$map` or `$error`.
    CommandResult:
      type: object
      description: The status and the body that the command would get as a request of its own.
      required: [status]
      properties:
        status: {type: integer}
        result: {$ref: "#/components/schemas/Result"}
        code: {type: string}
        error: {type: string}
        applied: {type: boolean, nullable: true}
    Problems:
      type: array
      description: >
        The ids of this node's problems, from /ready. Its 503 has the code CLUSTERDOWN or STALE, at a weak level
        that of a refused command, and with `strict` also LOADING, CORRUPT or MISCONF.
      items: {type: string}
    Sibling:
      type: object
      required: [value, writer, timestamp_ms]
      properties:
        value: {type: string, nullable: true}
        encoding: {$ref: "#/components/schemas/Encoding"}
        type: {type: string, description: Names a conflicting type. Its value is null.}
        writer: {type: string}
        node: {type: string, description: The writer's node. Only with `writers` and if it is known.}
        zone: {type: string, description: That node's zone. It may be empty.}
        timestamp_ms: {type: integer, format: int64}
    Replica:
      type: object
      required: [node, error, type, version, ttl_ms, context, siblings]
      properties:
        node: {type: string}
        error: {type: string, nullable: true, description: Why the replica did not answer.}
        type: {type: string, nullable: true}
        version: {type: string, nullable: true}
        ttl_ms: {type: integer, format: int64, nullable: true}
        context: {type: string, nullable: true}
        siblings: {type: array, items: {$ref: "#/components/schemas/Sibling"}}
    Node:
      type: object
      required: [id, address, zone, state, term, leads]
      properties:
        id: {type: string}
        address: {type: string, description: For RESP clients.}
        zone: {type: string, nullable: true}
        state: {type: string, enum: [leader, follower, down]}
        term: {type: integer, description: The highest Raft term among its shards.}
        leads: {type: array, items: {type: integer}}
    Shard:
      type: object
      required: [id, slots, leader, term, replicas]
      properties:
        id: {type: integer}
        slots: {type: string}
        leader: {type: string, nullable: true}
        term: {type: integer}
        replicas: {type: array, items: {type: string}}
        catching_up: {type: boolean, description: The replica on this node lags or cannot vote yet.}
        keys: {type: integer, nullable: true}
        bytes: {type: integer, nullable: true, description: An estimate for one replica.}
        commands_per_second: {type: integer, nullable: true}
        spanning_percent: {type: integer, nullable: true, description: Commands of transactions across shards.}
