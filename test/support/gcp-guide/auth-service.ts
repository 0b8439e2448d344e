// Stands in for the files of Phala's deployment guide. Its auth service asks the contract, as theirs does.
import { keccak } from '../../../src/kms/policy/chain/abi.js';
import type { Operator } from '../cloud-guide/operator.js';
import { TRUSTED_CAS } from '../machine/cloud/trust.js';

const MACHINE = '(address,bytes32,address,bytes32,bytes32,bytes32,bytes32,string,string[])';
const selector = (signature: string): string => keccak(signature).slice(0, 10);

/** Simulated machines have no advisories, and no text here is longer than a word of the ABI. */
const PROGRAM = `
const { ETH_RPC_URL, KMS_CONTRACT_ADDR } = process.env;
const word = (value) => value.toString(16).replace(/^0x/, '').padStart(64, '0');
async function ask(method, ...params) {
  const request = { method: 'POST', body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }) };
  const { result } = await (await fetch(ETH_RPC_URL, { ...request, headers: { 'content-type': 'application/json' } })).json();
  return result;
}
const call = async (data) => Buffer.from((await ask('eth_call', { to: KMS_CONTRACT_ADDR, data }, 'latest')).slice(2), 'hex');
const textAt = (result, at) => result.toString('utf8', at + 32, at + 32 + result.readUInt32BE(at + 28));
async function answer(request) {
  const gatewayAppId = textAt(await call('${selector('gatewayAppId()')}'), 32);
  if (request.url === '/') {
    const appImplementation = '0x' + (await call('${selector('appImplementation()')}')).toString('hex', 12);
    const chainId = Number(await ask('eth_chainId'));
    return { status: 'ok', kmsContractAddr: KMS_CONTRACT_ADDR, gatewayAppId, chainId, appImplementation };
  }
  const name = { '/bootAuth/app': '${selector(`isAppAllowed(${MACHINE})`)}', '/bootAuth/kms': '${selector(`isKmsAllowed(${MACHINE})`)}' }[request.url];
  if (name === undefined) return undefined;
  const m = await require('stream/consumers').json(request);
  const head = [32, m.appId, m.composeHash, m.instanceId, m.deviceId, m.mrAggregated, m.mrSystem, m.osImageHash, 288, 352, m.tcbStatus.length];
  const result = await call(name + head.map(word).join('') + Buffer.from(m.tcbStatus).toString('hex').padEnd(64, '0') + word(0));
  return { isAllowed: result[31] === 1, reason: textAt(result, 64), gatewayAppId };
}
http.createServer((request, response) => answer(request).then(
  (body) => response.writeHead(body ? 200 : 404, { 'content-type': 'application/json' }).end(JSON.stringify(body ?? {})),
  () => response.writeHead(500).end(),
)).listen(8000);
`;

const COMPOSE_FILE = `# A comment

services:
  auth-api:
    image: node:26-slim
    restart: unless-stopped
    ports: ["\${AUTH_HTTP_PORT:?}:8000"]
    environment:
      - ETH_RPC_URL=\${ETH_RPC_URL:?}
      - KMS_CONTRACT_ADDR=\${KMS_CONTRACT_ADDR:?}
      - NODE_EXTRA_CA_CERTS=/cas.pem
    volumes: [auth-state:/state, "${TRUSTED_CAS}:/cas.pem:ro"]
    init: true
    command:
      - node
      - -e
      - |${PROGRAM.replaceAll('\n', '\n        ').trimEnd()}

  kms:
    image: theirs

volumes:
  kms-volume:
  auth-state:
`;

/** Writes their Compose file below `$GUIDE`, and their script for `$CONTRACT` to `$GUIDE/prelaunch.sh`. */
export async function clonePhalasGuide({ cloud, run }: Operator): Promise<void> {
  cloud.write('guide/workshop/kms/docker-compose.direct.yaml', COMPOSE_FILE);
  const variables = `AUTH_HTTP_PORT=18000 ETH_RPC_URL=${await run('echo $RPC')} KMS_CONTRACT_ADDR=${await run('echo $CONTRACT')}`;
  cloud.write('guide/prelaunch.sh', `#!/bin/sh\nprintf '%s\\n' ${variables} >.env\n`);
  await run('GUIDE=~/guide');
}
