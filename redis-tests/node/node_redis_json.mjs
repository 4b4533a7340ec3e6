// node-redis' JSON interface. Arguments: host, port and protocol.
import assert from 'node:assert/strict';
import { createClient } from 'redis';

const [host, port, protocol] = process.argv.slice(2);
const client = await createClient({ url: `redis://${host}:${port}`, RESP: Number(protocol) }).connect();
const { json } = client;
const expect = async (reply, wanted) => assert.deepEqual(await reply, wanted);

const boat = { name: 'Möwe', length: 7.5, moored: true, crew: ['Ada'] };
await expect(json.set('a', '$', boat), 'OK');
await expect(json.set('a', '$.name', 'x', { condition: 'NX' }), null);
await expect(json.get('a'), boat);
await expect(json.get('a', { path: ['$.length', '$.crew[0]'] }), { '$.length': [7.5], '$.crew[0]': ['Ada'] });
await expect(json.type('a', { path: '$.crew' }), ['array']);
await expect(json.type('none'), null);
await expect(json.numIncrBy('a', '$.length', 1), [8.5]);
await expect(json.numMultBy('a', '$.*', 2), [null, 17, null, null]);
await expect(json.toggle('a', '$.moored'), [0]);
await expect(json.strAppend('a', ' II', { path: '$.name' }), [8]);
await expect(json.strLen('a', { path: '.name' }), 8);
await expect(json.arrAppend('a', '$.crew', 'Bo', { guest: true }), [3]);
await expect(json.arrInsert('a', '$.crew', 1, 'Cy'), [4]);
await expect(json.arrIndex('a', '$.crew', 'Bo'), [2]);
await expect(json.arrPop('a', { path: '$.crew' }), [{ guest: true }]);
await expect(json.arrTrim('a', '$.crew', 0, 1), [2]);
await expect(json.arrLen('a', { path: '$.crew' }), [2]);
await expect(json.merge('a', '$', { moored: null }), 'OK');
await expect(json.objKeys('a'), ['name', 'length', 'crew']);
await expect(json.objLen('a'), 3);
await expect(json.mSet([{ key: 'a', path: '$.n', value: 1 }, { key: 'b', path: '$', value: { n: 2 } }]), 'OK');
await expect(json.mGet(['a', 'none', 'b'], '$.n'), [[1], null, [2]]);
await expect(json.debugMemory('b'), 7);
await expect(client.multi().json.clear('a').json.del('b', { path: '$.n' }).json.forget('b').exec(), [1, 1, 1]);
await client.close();
console.log('done');
