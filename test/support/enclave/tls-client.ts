// Runs in an enclave, on the agent's Node and addon. Sends its input over TLS through the relay, and prints what comes back.
//   node tls-client.mts <host> <port> <root certificate> <input >output
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { Socket } from 'node:net';
import { connect } from 'node:tls';
import type { NativeBinding } from '../../../src/native/binding.ts';

const [host = '', port = '', root = ''] = process.argv.slice(2);
const addon = createRequire('/')('/usr/lib/dstack/prebuilds/linux-x64/dstack_native.node') as NativeBinding;
const fd = await addon.vsockConnect({ cid: 3, port: 3128, deadlineMs: 60_000 });
const socket = new Socket({ fd, allowHalfOpen: true });
socket.write(`CONNECT ${host}:${port} HTTP/1.1\r\nHost: ${host}:${port}\r\n\r\n`);
const answer = String(await once(socket, 'data'));
if (!answer.startsWith('HTTP/1.1 200 ')) throw new Error(answer);
process.stdin.pipe(connect({ socket, servername: host, ca: readFileSync(root) })).pipe(process.stdout);
