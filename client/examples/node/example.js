// Calls Flotilla from Node.js: put, get, scan, and the reason of an error.
//
// usage: node example.js HOST:PORT
// The public protos must be in proto/flotilla/v1 beside this file (docs/stubs.md).
'use strict';

const path = require('node:path');
const { promisify } = require('node:util');
const grpc = require('@grpc/grpc-js');
const protoLoader = require('@grpc/proto-loader');

const googleProtos = path.dirname(require.resolve('google-proto-files/package.json'));
const definitions = protoLoader.loadSync(
  ['flotilla/v1/kv.proto', 'google/rpc/error_details.proto'],
  {
    includeDirs: [path.join(__dirname, 'proto'), googleProtos],
    longs: String, // Versions and timestamps do not fit in a JavaScript number.
    enums: String,
    defaults: true,
    oneofs: true,
  });
const { KV } = grpc.loadPackageDefinition(definitions).flotilla.v1;

// Returns the ErrorInfo of a failed call, or undefined if gRPC itself raised the error.
function errorInfo(error) {
  const [trailer] = error.metadata?.get('grpc-status-details-bin') ?? [];
  if (!trailer) return undefined;
  const { details } = definitions['google.rpc.Status'].deserialize(trailer);
  const detail = details.find((any) => any.type_url.endsWith('/google.rpc.ErrorInfo'));
  return detail && definitions['google.rpc.ErrorInfo'].deserialize(detail.value);
}

async function run(kv) {
  const deadline = () => ({ deadline: Date.now() + 10_000 });
  const call = (method, request) => promisify(kv[method]).call(kv, request, deadline());
  // Keys and values are Buffers. The library would decode a string as base64.
  const key = Buffer.from('fruit/apple');

  await call('put', { key, value: Buffer.from('red') });
  await call('put', { key: Buffer.from('fruit/banana'), value: Buffer.from('yellow') });

  const { value } = await call('get', { key });
  console.log(`get: ${value}`);

  for await (const page of kv.scan({ prefix: Buffer.from('fruit/') }, deadline())) {
    for (const row of page.rows) console.log(`scan: ${row.key} = ${row.value}`);
  }

  try {
    await call('compareAndSet', { key, condition: { absent: true }, value: Buffer.from('green') });
  } catch (error) {
    const info = errorInfo(error);
    if (!info) throw error;
    console.log(`error: ${info.reason}, retry ${info.metadata.retry}`);
  }
}

if (process.argv.length !== 3) {
  console.error('usage: node example.js HOST:PORT');
  process.exit(2);
}
const kv = new KV(process.argv[2], grpc.credentials.createInsecure(), {
  'grpc.max_receive_message_length': 96 << 20,
});
run(kv)
  .catch((error) => {
    console.error(error.message);
    process.exitCode = 1;
  })
  .finally(() => kv.close());
