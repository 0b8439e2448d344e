import type { Hex } from '../../../src/kms/policy/chain/abi.js';
import type { Operator } from '../cloud-guide/operator.js';

/** Sends the transactions that a `dstack chain` command prints, as a wallet that owns the contract does. */
export const BY_WALLET = '| sh -s -- --rpc-url $RPC --ledger >/dev/null && simulate finalize';

/** Deploys the workload `web`, which calls the KMS of that name and pins the root of that file. `$CONTRACT` allows it. */
export async function deployWorkload({ cloud, run }: Operator, kms: string, root: string): Promise<void> {
  await run(`config=~/.config/dstack-cloud/config.json
    jq '.services.kms_urls = ["https://${kms}.example.com:12001"]' $config >new && mv new $config
    dstack-cloud new web --instance-name web --no-gw
    echo 'services: { web: { image: busybox, init: true, command: sleep 3600 } }' >web/docker-compose.yaml
    jq --arg pin "$(jq -r .ca_pubkey ${root})" '.key_provider_id = $pin' web/app.json >new && mv new web/app.json
    dstack-cloud -C web prepare`);
  const values = await run(
    'echo $CONTRACT 0x$(jq -r .app_id web/app.json) 0x$(compose_hash web/shared/app-compose.json)',
  );
  await cloud.chain.node.placeApp(...(values.split(' ') as [Hex, Hex, Hex]));
  await cloud.chain.finalize();
  await run('dstack-cloud -C web deploy');
}
