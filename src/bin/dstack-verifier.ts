// `dstack verifier` under the name, and with the options, of upstream's program, which existing Compose files start.
import { applyHabits } from '../cli/root-command.ts';
import { runProgram } from '../cli/run-program.ts';
import { upstreamVerifierCommand } from '../cli/verifier/definition.ts';
import { buildVersion } from '../lib/files/build-version.ts';

const { version, rev } = buildVersion();
const program = upstreamVerifierCommand().version(`dstack-verifier v${version} (${rev})`);
applyHabits(program);
await runProgram(program);
