// `dstack verifier` under the name, and with the options, of upstream's program, which existing Compose files start.
import { applyHabits } from '../cli/root-command.js';
import { runProgram } from '../cli/run-program.js';
import { upstreamVerifierCommand } from '../cli/verifier/definition.js';
import { buildVersion } from '../lib/files/build-version.js';

const { version, rev } = buildVersion();
const program = upstreamVerifierCommand().version(`dstack-verifier v${version} (${rev})`);
applyHabits(program);
await runProgram(program);
