import type { Command } from 'commander';
import { expect, it } from 'vitest';
import { createProgram } from '../../src/cli/program.ts';

const INTRODUCTION = `# Commands

Every command as \`--help\` shows it. \`dstack-node\` is another name of the program, for machines that have a different
\`dstack\`. This page is written by a test: \`npx vitest run test/docs -u\`.

What they have in common: results go to standard output, everything else to standard error. \`--json\` prints one JSON
object, also for a failure. The exit status is 0 for yes or done, 1 for no or refused, 2 for a command that was used wrongly,
and 3 if a service gives no answer, so that it is worth trying again.

If standard error is a terminal, work that has been silent for a second shows one line with its progress there. The command erases that
line before it prints anything else, but an interruption, or the program that reads a long export, can leave parts of it on the screen. A file or a pipe never gets it, and \`TERM=dumb\` turns it off.

[Is it my application?](../guides/verifying-an-application.md) shows \`dstack verify\` at work.
`;

function helpOf(command: Command): string {
  let text = '';
  command.configureOutput({ writeOut: (more) => (text += more), getOutHelpWidth: () => 100 });
  command.outputHelp();
  return text.trimEnd();
}

function sections(command: Command, path: string): readonly string[] {
  const own = `\n## ${path}\n\n\`\`\`\n${helpOf(command)}\n\`\`\`\n`;
  return [own, ...command.commands.flatMap((sub) => sections(sub, `${path} ${sub.name()}`))];
}

it('the page has every command as it is', async () => {
  await expect([INTRODUCTION, ...sections(createProgram(), 'dstack')].join('')).toMatchFileSnapshot(
    '../../docs/reference/command-line.md',
  );
});
