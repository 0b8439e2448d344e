// What the laptop of the simulated cloud has beside that of other tests.
import { realpathSync } from 'node:fs';
import { foundryProgram } from '../../../../src/cli/dev/chain/anvil.ts';
import { CHECKOUT } from '../laptop.ts';
import type { Additions } from '../machine.ts';
import { VENDOR_OPTIONS } from '../vendors.ts';
import { WALLET } from './chain.ts';
import { VSOCK } from './enclaves.ts';
import { CA_NAMES, type CaName, type PublicCas } from './public-cas.ts';
import { TRUSTED_CAS } from './trust.ts';
import { upstreamScript } from './upstream-script.ts';

/** Whose `dstack-cloud` the laptop has. */
export type Tool = 'phala' | 'upstream';

export const toolFile = (tool: Tool): string => `/opt/tools/${tool}/dstack-cloud`;

/** The laptop's copy of the root certificate of a public CA. */
export const caFile = (ca: CaName): string => `/etc/ssl/certs/Public_Root_${ca.toUpperCase()}.pem`;

const program = (name: string, words = ''): string =>
  `#!/bin/sh\nexec node ${CHECKOUT}/test/support/machine/cloud/laptop/${name}.ts ${words} "$@"\n`;

/** A script that runs a program with other words in place of some of its arguments. */
const rewording = (path: string, words: Readonly<Record<string, string>>, first = ''): string => `#!/bin/bash
${first}
words=()
for word; do
  case $word in
${Object.entries(words)
  .map(([word, others]) => `    ${word}) words+=(${others}) ;;`)
  .join('\n')}
    *) words+=("$word") ;;
  esac
done
exec ${path} "\${words[@]}"
`;

/** @param vsockFolder has the compiled shim and a folder for its sockets */
export function laptopAdditions(cas: PublicCas, vsockFolder: string): Required<Additions> {
  const upstream = upstreamScript();
  return {
    mounts: {
      ...upstream?.mounts,
      '/usr/bin/cast': { source: realpathSync(foundryProgram('cast')) },
      '/dev/fuse': { source: '/dev/fuse' },
      [VSOCK.folder]: { source: vsockFolder, writable: true },
    },
    files: {
      ...Object.fromEntries(CA_NAMES.map((ca) => [caFile(ca), cas.rootPem(ca)])),
      [toolFile('phala')]: program('dstack-cloud'),
      [toolFile('upstream')]: upstream?.text ?? program('upstream-dstack-cloud'),
      '/usr/local/bin/gcloud': program('gcloud', 'gcloud'),
      '/usr/local/bin/gsutil': program('gcloud', 'gsutil'),
      '/usr/local/bin/nitro-cli': program('nitro-cli'),
      '/usr/local/bin/simulate': program('simulate'),
      '/usr/local/bin/safe-import': program('simulate', 'safe-import'),
      '/usr/local/bin/pass-delay': program('simulate', 'pass-delay'),
      '/usr/local/bin/cast': rewording('/usr/bin/cast', { '--ledger': `--private-key ${WALLET.key}` }),
      // LAPTOP_DSTACK names the command of another release.
      '/usr/local/bin/dstack': rewording(
        '"${LAPTOP_DSTACK:-/usr/bin/dstack}"',
        { '--roots': '$vendors --roots', '--online': VENDOR_OPTIONS, '--strict': '--strict --accept simulated' },
        `export NODE_EXTRA_CA_CERTS=\${NODE_EXTRA_CA_CERTS-${TRUSTED_CAS}}
if [ -z "\${LAPTOP_DSTACK:-}" ]; then vendors='${VENDOR_OPTIONS}'; fi
if [ -z "\${LAPTOP_DSTACK:-}" ] && [ "$1" = verify ]; then set -- "$@" --accept simulated; fi
if [ "$1" = relay ]; then export LD_PRELOAD=${VSOCK.shim} SHIM_LISTEN=${VSOCK.sockets}; fi`,
      ),
    },
  };
}
