import { Command } from 'commander';
import { printOnTerminal } from '../terminal-io.ts';

const MORE_HELP = `
It writes the image as an OCI archive, and its bill of materials beside it with the ending
.cdx.json. It prints the archive's path and the image's digest.

It needs Debian with buildah, binutils, patchelf and a C++ compiler. It fetches the pinned Node.js
with npm, and three libraries with apt-get. See docs/guides/agent-container.md.

Exit status: 0 done, 2 a tool is missing or has failed, or used wrongly.

Examples:
  dstack build-agent`;

export function buildAgentCommand(): Command {
  return new Command('build-agent')
    .description('build the container image of the guest agent, for your Compose file')
    .option('-o, --output <file>', 'the archive, which is replaced', 'dstack-agent.tar')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', MORE_HELP)
    .action(async ({ output, json }: { readonly output: string; readonly json: boolean }) => {
      const { buildAgent } = await import('./build.ts');
      await printOnTerminal(json, () => buildAgent(output));
    });
}
