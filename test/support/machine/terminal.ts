import { expect } from 'vitest';
import { blocksOf, examplesOf, patternOf, Shell } from '../page.ts';
import type { Machine } from './machine.ts';

/** One terminal of the laptop. */
export interface Terminal {
  /** Does what the blocks marked `machine` say, and writes the files that blocks name. */
  follow(page: string, part?: Part): Promise<void>;
  /** @returns what the command prints, without the last line break; fails the test if the command does */
  run(command: string): Promise<string>;
}

interface Part {
  /** Headings. The part ends before `to`. */
  readonly from?: string;
  readonly to?: string;
}

interface Reader {
  /** Words of the pages, with what this reader puts in their place. */
  readonly own: Readonly<Record<string, string>>;
  /** The arguments of an `export`. */
  readonly variables: string;
  /** Waits for what a command has begun elsewhere. */
  readonly settle?: () => Promise<void>;
  /** Gets each command of a page, as written, once that has run. */
  readonly afterExample?: (command: string) => Promise<void>;
}

export async function openTerminal(laptop: Machine, folder: string, reader: Reader): Promise<Terminal> {
  const shell = new Shell(laptop.spawn('exec bash --norc'));
  const replaced = (text: string): string =>
    Object.entries(reader.own).reduce((result, [word, value]) => result.replaceAll(word, value), text);
  const run = async (command: string, expected = 0): Promise<string> => {
    const { status, output } = await shell.run(command);
    expect(status, `${command}\n${output}`).toBe(expected);
    await reader.settle?.();
    return output.trimEnd();
  };
  await run(`set -o pipefail; cd ${folder}; export ${reader.variables}`);
  const follow = async (page: string, { from, to }: Part = {}): Promise<void> => {
    const blocks = blocksOf(page, from, to);
    expect(blocks.map(({ mark }) => mark)).toContain('machine');
    for (const block of blocks) {
      if (block.language !== 'console' && block.mark !== '')
        await run(`cat >${block.mark} <<'END'\n${replaced(block.text)}END`);
      if (block.mark === 'fleet.toml') await run('sed -i "s/sha256:<digest>/$DIGEST/" fleet.toml');
      if (block.mark !== 'machine') continue;
      for (const { command, output } of examplesOf(block)) {
        const printed = await run(replaced(command), output.includes('Your turn:') ? 4 : 0);
        if (output !== '') expect(`${printed}\n`, command).toMatch(patternOf(replaced(output)));
        await reader.afterExample?.(command);
      }
    }
  };
  return { follow, run };
}
