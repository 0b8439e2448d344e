// `dstack agent` under the name, and with the options, that the units of existing images start.
import { buildVersion } from '../lib/files/build-version.ts';
import { agentCommand } from '../cli/agent/definition.ts';
import { applyHabits } from '../cli/root-command.ts';
import { runProgram } from '../cli/run-program.ts';

const { version, rev } = buildVersion();
const program = agentCommand().name('dstack-guest-agent').version(`dstack-guest-agent v${version} (${rev})`);
applyHabits(program);
// Not awaited: OS images have this program as CommonJS.
void runProgram(program);
