import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { destinationOf } from '../../http/client/transport.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import { callOnboard, kmsUrl } from './onboard-client.ts';
import { sentJson } from '../shared/admin/prpc-messages.ts';

/** `dstack kms bootstrap`: has a new KMS make its root keys. @param domain name or IP address for its certificate */
export async function bootstrapKms(address: string, domain?: string): Promise<CommandResult> {
  const url = kmsUrl(address);
  const made = await callOnboard(url, Onboard.method.bootstrap, { domain: domain ?? destinationOf(url).host });
  const rows = [
    ['root public key', hex(made.k256Pubkey)],
    ['measurement', hex(made.measurement)],
  ];
  return {
    text: [
      'The KMS has made its root keys.',
      '',
      ...table(rows),
      '',
      'These values came over plain HTTP. Before applications get keys, check them with',
      '`dstack verify --accept root-keys`, and give --measurement the one that you computed',
      '(docs/reference/kms-by-hand.md). Let the KMS serve with:',
      `  dstack kms finish ${url.origin}`,
    ],
    json: sentJson(made),
  };
}
