// `dstack` in the lean container of the KMS: the server and its administration, and no other command.
import { auditCommand } from '../cli/audit/definition.ts';
import { configCommand } from '../cli/config/definition.ts';
import { kmsCommand } from '../cli/kms/definition.ts';
import { policyCommand } from '../cli/policy/definition.ts';
import { applyHabits, rootCommand } from '../cli/root-command.ts';
import { runProgram } from '../cli/run-program.ts';

const program = rootCommand()
  .description('KMS and Onboard services of the dstack confidential-computing platform (lean build)')
  .addCommand(kmsCommand())
  .addCommand(policyCommand(null))
  .addCommand(auditCommand())
  .addCommand(configCommand())
  .showHelpAfterError('This lean build has only kms, policy, audit and config. The build without --lean has all.');
applyHabits(program);
await runProgram(program);
