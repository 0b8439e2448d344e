import { DstackClient } from '@dstack/sdk';
import { fails, hex, same } from './check.mjs';

export async function probe({ agentSocket, keyName, expectedKey }) {
  same('the key', hex(await new DstackClient(agentSocket).getKey(keyName)), expectedKey);
  const withoutSocket = () => new DstackClient(`${agentSocket}.missing`).getKey(keyName);
  await fails('a missing socket', withoutSocket, /^UNREACHABLE: no socket at .*(mount it|start `dstack dev`)/);
}
