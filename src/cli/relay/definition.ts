import { Command, InvalidArgumentError, Option } from 'commander';
import { parseProxyAddress, type ProxyAddress } from '../../lib/config/proxy-address.ts';
import { logLevelOption } from '../option-values.ts';
import type { RelayCommandOptions } from './run.ts';

const MORE_HELP = `
Agents in enclaves name it in default.core.proxy. TLS ends in the enclave: the relay passes on
bytes that it cannot read, to the destinations allowed and nowhere else.

Example, on the parent instance:
  dstack relay --allow kms.example.com:12001 --allow pccs.phala.network:443`;

export function relayCommand(): Command {
  return new Command('relay')
    .description('let enclaves on this machine reach a KMS and collateral services')
    .addOption(
      new Option('--allow <host:port>', 'destination; may be repeated').argParser(destination).makeOptionMandatory(),
    )
    .addOption(
      new Option('--listen <address>', 'vsock://3:<port>, unix:<path> or http://<ip>:<port>')
        .argParser(listenAddress)
        .default(parseProxyAddress('vsock://3:3128'), 'vsock://3:3128'),
    )
    .addOption(new Option('--max-connections <number>', 'at any one time').argParser(count).default(256))
    .addOption(logLevelOption('info'))
    .addHelpText('after', MORE_HELP)
    .action(async (options: RelayCommandOptions) => {
      const { runRelay } = await import('./run.ts');
      await runRelay(options);
    });
}

function destination(text: string, before: readonly string[] = []): readonly string[] {
  const [, port] = /^(?:[a-z0-9._-]+|\[[0-9a-f:.]+\]):(\d{1,5})$/i.exec(text) ?? [];
  if (!(Number(port) >= 1 && Number(port) <= 65_535))
    throw new InvalidArgumentError('It must be a host and a port, such as kms.example.com:12001.');
  return [...before, text.toLowerCase()];
}

function listenAddress(text: string): ProxyAddress {
  try {
    return parseProxyAddress(text);
  } catch {
    throw new InvalidArgumentError('It must be vsock://3:<port>, unix:<path> or http://<ip>:<port>.');
  }
}

function count(text: string): number {
  const number = Number(text);
  if (!Number.isInteger(number) || number < 1 || number > 65_535)
    throw new InvalidArgumentError('It must be a number from 1 to 65535.');
  return number;
}
