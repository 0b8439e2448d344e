// `dstack` in the lean container of the KMS: the server and its administration, and no other command.
import { auditCommand } from '../cli/audit/definition.js';
import { configCommand } from '../cli/config/definition.js';
import { kmsCommand } from '../cli/kms/definition.js';
import { policyCommand } from '../cli/policy/definition.js';
import { applyHabits, rootCommand } from '../cli/root-command.js';
import { runProgram } from '../cli/run-program.js';

const program = rootCommand()
  .description('KMS and Onboard services of the dstack confidential-computing platform (lean build)')
  .addCommand(kmsCommand())
  .addCommand(policyCommand(null))
  .addCommand(auditCommand())
  .addCommand(configCommand())
  .showHelpAfterError('This lean build has only kms, policy, audit and config. The build without --lean has all.');
applyHabits(program);
await runProgram(program);
