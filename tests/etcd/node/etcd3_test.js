// Tests npm's etcd3 on the servers in ENDPOINTS. clients_test.py runs it.
'use strict';

const assert = require('node:assert/strict');
const {once} = require('node:events');
const net = require('node:net');
const {test} = require('node:test');
const {setTimeout: pause} = require('node:timers/promises');
const {Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError} = require('etcd3');

const endpoints = process.env.ENDPOINTS.split(',');
const keys = Array.from({length: 8}, (_, number) => `k/${number}`);  // one in each shard

async function waitFor(condition) {
  const deadline = Date.now() + 30000;
  while (!await condition()) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`);
    await pause(20);
  }
}

// Runs `body` on an empty store, with clients of the first and the last server.
function scenario(name, body) {
  test(name, {timeout: 60000}, async context => {
    const clients = [0, -1].map(index => new Etcd3({hosts: endpoints.at(index)}));
    context.after(() => clients.forEach(client => client.close()));
    await clients[0].delete().all();
    await body(...clients, context);
  });
}

scenario('keys and transactions', async (client, other) => {
  await Promise.all(keys.map(key => client.put(key).value('old')));
  assert.deepEqual(await other.getAll().prefix('k/').keys(), keys);
  assert.equal(await other.namespace('k/').getAll().count(), 8);
  assert.deepEqual(await other.getAll().sort('Key', 'Descend').limit(2).keys(), ['k/7', 'k/6']);
  for (const expected of [true, false]) {
    const response = await client.if('k/0', 'Value', '==', 'old').and('k/7', 'Version', '==', 1)
        .then(client.put('k/7').value('new'), client.delete().key('k/3')).commit();
    assert.equal(response.succeeded, expected);
  }
  assert.equal(await other.get('k/7').string(), 'new');
  assert.equal((await other.delete().prefix('k/')).deleted, '7');
});

scenario('a watch resumes on the next server', async (client, _, context) => {
  let target = endpoints[0];
  const sockets = [];
  const cut = () => sockets.splice(0).forEach(socket => socket.destroy());
  const proxy = net.createServer(near => {
    if (!target) return near.destroy();
    const [host, port] = target.split(':');
    const far = net.connect(port, host);
    sockets.push(near.on('error', () => far.destroy()), far.on('error', () => near.destroy()));
    near.pipe(far).pipe(near);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const proxied = new Etcd3({hosts: `127.0.0.1:${proxy.address().port}`});
  context.after(() => {
    proxied.close();
    proxy.close();
    cut();
  });

  const seen = [], written = [];
  const watcher = await proxied.watch().prefix('k/').create();
  watcher.on('put', row => seen.push(`${row.key}@${row.mod_revision}`));
  const write = async () => {
    for (const key of keys) written.push(`${key}@${(await client.put(key)).header.revision}`);
  };
  for (let round = 1; round <= 3; ++round) {
    await write();
    target = null;
    cut();
    await once(watcher, 'disconnected');
    await write();
    target = endpoints[round % endpoints.length];
    await waitFor(() => seen.includes(written.at(-1)));
  }
  await watcher.cancel();
  assert.deepEqual(seen, written);
});

scenario('a lease lives until its renewals end', async (client, other) => {
  const lease = client.lease(3);
  await Promise.all(keys.map(key => lease.put(key).value('leased')));
  // Renewals are a third of the TTL apart.
  for (let count = 0; count < 5; ++count) await once(lease, 'keepaliveSucceeded');
  assert.equal(await other.getAll().count(), 8);
  const id = await lease.grant();
  lease.release();
  await waitFor(async () => await other.getAll().count() === 0);
  await assert.rejects(other.put('k/0').lease(id).exec(), EtcdLeaseInvalidError);
});

scenario('a lock has one holder', async (client, other) => {
  for (const key of keys) {
    await client.lock(key).do(() => assert.rejects(other.lock(key).acquire(), EtcdLockFailedError));
    assert.equal(await other.lock(key).do(() => 'acquired'), 'acquired');
  }
});

scenario('the next candidate is elected', async (client, other) => {
  const observer = await other.election('name').observe();
  const first = client.election('name').campaign('first');
  await first.wait();
  await waitFor(() => observer.leader() === 'first');
  const second = other.election('name').campaign('second');
  let elected = false;
  second.on('elected', () => elected = true);
  await waitFor(async () => await client.getAll().count() === 2);
  await first.proclaim('changed');
  await waitFor(() => observer.leader() === 'changed');
  assert.ok(!elected);
  await first.resign();
  await waitFor(() => elected && observer.leader() === 'second');
  await observer.cancel();
  await second.resign();
});

scenario('concurrent STM transfers lose no update', async (client, other) => {
  const expected = Object.fromEntries(keys.map(key => [key, '1000']));
  await Promise.all(keys.map(key => client.put(key).value(1000)));
  await Promise.all([client, other, client, other].map(async (teller, number) => {
    for (let amount = 1; amount <= 25; ++amount) {
      const changes = [[keys[amount % 8], -amount], [keys[(amount + number + 1) % 8], amount]];
      // 1 is Isolation.Serializable, which the library defines only for TypeScript.
      await teller.stm({retries: 100, isolation: 1}).transact(async txn => {
        for (const [key, change] of changes) {
          await txn.put(key).value(await txn.get(key).number() + change);
        }
      });
      for (const [key, change] of changes) expected[key] = String(Number(expected[key]) + change);
    }
  }));
  assert.deepEqual(await client.getAll().strings(), expected);
});
