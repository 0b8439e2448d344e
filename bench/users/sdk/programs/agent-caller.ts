// Calls the agent through a TypeScript SDK. The arguments are the SDK's package and the agent's socket.
import { readFileSync } from 'node:fs';
import type * as Sdk from '../../../../sdk/typescript/src/index.ts';
import { type AgentOrder, importPackage, takeOrders } from './orders.ts';

const [name = '', socket] = process.argv.slice(2);
const { DstackClient } = await importPackage<typeof Sdk>(name);
const client = new DstackClient(socket);

await takeOrders<AgentOrder>(async (order) => {
  if ('names' in order) {
    for (const path of order.names) await client.getKey(path);
    return;
  }
  const data = readFileSync(order.file);
  for (let call = 0; call < order.calls; call++) await client.sign('ed25519', data);
});
