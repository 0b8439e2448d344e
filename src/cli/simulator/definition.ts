import { existsSync } from 'node:fs';
import { Command, InvalidArgumentError, Option } from 'commander';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { limitAgentHeap } from '../../daemon/heap-limits.ts';
import { logLevelOption, optionValue } from '../option-values.ts';
import type { SimulatorOptions, TcpAddress } from './run.ts';

const RECORDING = 'folder with appkeys.json, app-compose.json, sys-config.json and attestation.bin';
const SOCKETS = 'folder for dstack.sock, tappd.sock, external.sock and guest.sock';

export function simulatorCommand(): Command {
  return new Command('simulator')
    .description('run a guest agent on recorded evidence, to test clients')
    .option('-c, --config <file>', 'of the existing simulator (default: dstack.toml, if there is one)')
    .option('--fixture <dir>', `${RECORDING} (default: this one, or else generated files shipped with dstack)`)
    .option('--listen <dir>', `${SOCKETS} (default: this one)`)
    .addOption(
      new Option('--tcp <[host:]port>', 'serve the sockets on TCP too, each on the next port').argParser(tcpAddress),
    )
    .option(
      '--seed <hex>',
      '32 bytes: sign evidence under the development root of this seed',
      optionValue((text) => (text === '' ? '' : hex(readHex(text, 32)))),
    )
    .addOption(logLevelOption('warn'))
    .action(async (options: SimulatorOptions) => {
      await limitAgentHeap();
      const { runSimulator } = await import('./run.ts');
      const config = options.config ?? (existsSync('dstack.toml') ? 'dstack.toml' : undefined);
      await runSimulator({ ...options, config });
    });
}

function tcpAddress(text: string): TcpAddress {
  const [, host = '127.0.0.1', digits] = /^(?:\[?([^\]]+?)\]?:)?(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  // One port for each of the four sockets.
  if (!(port >= 1 && port <= 65_532)) throw new InvalidArgumentError('It must be a port, or an address and a port.');
  return { host, port };
}
