import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { hex } from '../../lib/encoding/hex.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { callOnboard, kmsUrl } from './onboard-client.js';
import { sentJson } from './prpc-messages.js';

export interface BootstrapOptions {
  readonly address: string;
  /** DNS name or IP address for its certificate; null for the one in the address. */
  readonly domain: string | null;
}

/** `dstack kms bootstrap`: has a new KMS make its root keys. */
export async function bootstrapKms({ address, domain }: BootstrapOptions): Promise<CommandResult> {
  const url = kmsUrl(address);
  const made = await callOnboard(url, Onboard.method.bootstrap, {
    domain: domain ?? url.hostname.replace(/^\[|\]$/g, ''),
  });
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
      '`dstack verify --strict --accept root-keys`, and give --measurement the one that you computed',
      '(docs/reference/kms-by-hand.md). Let the KMS serve with:',
      `  dstack kms finish ${url.origin}`,
    ],
    json: sentJson(made),
  };
}
