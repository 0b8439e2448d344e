import { Command, InvalidArgumentError, Option } from 'commander';
import { limitVerifierHeap } from '../../daemon/heap-limits.ts';
import { logLevelOption } from '../option-values.ts';
import type { VerifierOptions } from './run.ts';

interface Options extends VerifierOptions {
  readonly verify?: string;
  readonly verifyCert?: string;
}

export function verifierCommand(): Command {
  return new Command('verifier')
    .description('run the Verifier service: the verdicts of `dstack verify` over HTTP and gRPC')
    .option('-c, --config <file>', "TOML, such as upstream's dstack-verifier.toml")
    .option('--port <number>', 'listen on this port, in place of the configured one or 8080', portArgument)
    .option('--dev', 'trust the simulated hardware of your `dstack dev`', false)
    .addOption(logLevelOption('info'))
    .action(act);
}

/** The program `dstack-verifier`, which also has upstream's options for one file. */
export function upstreamVerifierCommand(): Command {
  return verifierCommand()
    .name('dstack-verifier')
    .option('--verify <file>', 'answer one request of POST /verify, also into <file>.verification.json, and exit')
    .addOption(new Option('--verify-cert <file>').hideHelp());
}

function portArgument(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 65_535) throw new InvalidArgumentError('It is no port, such as 8081.');
  return Number(text);
}

async function act({ verify, verifyCert, ...given }: Options, command: Command): Promise<void> {
  if (verifyCert !== undefined) command.error('error: in place of --verify-cert, run: dstack verify --online <file>');
  const { rustLogLevel } = await import('../../daemon/rust-log.ts');
  const isGiven = command.getOptionValueSource('logLevel') !== 'default';
  const level = (isGiven ? null : rustLogLevel(process.env['RUST_LOG'])) ?? given.logLevel;
  const options = { ...given, logLevel: level };
  if (verify === undefined) await limitVerifierHeap();
  const { runVerifier, verifyOnce } = await import('./run.ts');
  if (verify === undefined) await runVerifier(options);
  else process.exitCode = (await verifyOnce(verify, options)) ? 0 : 1;
}
