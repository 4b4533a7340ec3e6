"""redis-py's cluster client for a cluster under test."""

from redis.cluster import ClusterNode, RedisCluster


class CopyableCluster(RedisCluster):
    """When it has lost a node, redis-py 4.3 copies its connections' options, of which it is one itself, and cannot."""

    def __deepcopy__(self, memo):
        return self


def redis_cluster(cluster, **more):
    nodes = [ClusterNode(node.host, node.port) for node in cluster.nodes]
    return CopyableCluster(startup_nodes=nodes, socket_timeout=5, decode_responses=True, **more)
