// @ts-check
// Gets a key from the agent, then from the KMS. Arguments: the agent's socket, host:port of the KMS.
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { GuestAgent } from 'dstack-node/gen/dstack/guestagent/v1/guest_agent_pb.js';
import { KMS } from 'dstack-node/gen/dstack/kms/v1/kms_pb.js';

const [socketPath, kmsAddress] = process.argv.slice(2);

const local = createConnectTransport({ baseUrl: 'http://localhost', httpVersion: '1.1', nodeOptions: { socketPath } });
const agent = createClient(GuestAgent, local);
const fromAgent = (await agent.getKey({ path: 'my-api-key' })).key;

// This key can fetch every key of the application: keep it in memory.
const identity = await agent.getTlsKey({ subject: 'client', usageRaTls: true, usageClientAuth: true });
// Only the KMS verifies under this CA. The root of the chain also certifies applications.
const nodeOptions = { ca: [identity.kmsServerCa], key: identity.key, cert: identity.certificateChain.join('') };

const kms = createClient(KMS, createGrpcTransport({ baseUrl: `https://${kmsAddress}`, nodeOptions }));
const fromKms = (await kms.getKey({ name: 'my-api-key' })).key;

process.stdout.write(`${fromAgent.length} bytes, the same from the KMS: ${Buffer.compare(fromAgent, fromKms) === 0}\n`);
