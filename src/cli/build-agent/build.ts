import { accessSync, constants, existsSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { packageFolder } from '../../lib/files/build-version.ts';
import type { CommandResult } from '../command-result.ts';
import { drawProgress, withProgress } from '../progress.ts';

interface Assembly {
  buildAgentImage(archive: string, onStep: (step: string) => void): Promise<string>;
}

/** Builds the agent's image with the scripts that assemble all our images. No bundle contains those. */
export async function buildAgent(output: string): Promise<CommandResult> {
  const script = join(packageFolder(), 'scripts/assembly/agent-image.mjs');
  if (!existsSync(script))
    throw new CommandError('USAGE', 'only the npm package builds images. Install it as docs/guides/installing.md says');
  const archive = resolve(output);
  if (output.endsWith('/')) throw new CommandError('USAGE', `--output takes a file, such as ${output}dstack-agent.tar`);
  requireWritable(archive);
  // An exit removes the temporary folders, and death by a signal would leave them.
  process.once('SIGINT', () => process.exit(130)).once('SIGTERM', () => process.exit(143));
  const assembly = (await import(pathToFileURL(script).href)) as Assembly;
  let step = 'Compiling the addon';
  const onStep = (next: string): void => {
    step = next;
    // These steps hold up the timers.
    drawProgress();
  };
  const digest = await withProgress(
    () => step,
    () => assembly.buildAgentImage(archive, onStep),
  ).catch((error: unknown) => {
    throw new CommandError('USAGE', messageChain(error));
  });
  return { json: { archive, digest }, text: [archive, digest] };
}

function requireWritable(archive: string): void {
  try {
    accessSync(`${dirname(archive)}/`, constants.W_OK);
    if (statSync(archive, { throwIfNoEntry: false })?.isFile() === false) throw new Error('it is not a regular file');
  } catch (error) {
    throw new CommandError('USAGE', `cannot write ${archive}: ${messageChain(error)}. Name another file with --output`);
  }
}
