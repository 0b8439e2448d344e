// An application that is nothing but the TypeScript SDK's endpoint. Its arguments are the agent's socket and a port.
import { createServer } from 'node:http';
import { DstackClient } from '../../sdk/typescript/src/index.ts';

const [socket, port] = process.argv.slice(2);
createServer(new DstackClient(socket).attestationEndpoint()).listen(Number(port), '127.0.0.1');
