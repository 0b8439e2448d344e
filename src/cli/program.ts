import { Command } from 'commander';
import { agentCommand } from './agent/definition.js';
import { imageCommand } from './image/definition.js';
import { auditCommand } from './audit/definition.js';
import { infoCommand, keyCommand, quoteCommand, statusCommand, tokenCommand } from './agent-client/definition.js';
import { buildAgentCommand } from './build-agent/definition.js';
import { chainCommand } from './chain/definition.js';
import { collateralCommand } from './collateral/definition.js';
import { completionCommand } from './completion/definition.js';
import { configCommand } from './config/definition.js';
import { devCommand } from './dev/definition.js';
import { doctorCommand } from './doctor/definition.js';
import { envCommand } from './env/definition.js';
import { askFleet, askFolder, fleetCommand } from './fleet/definition.js';
import { initCommand } from './init/definition.js';
import { getKeyCommand, getKeysCommand } from './kms-client/definition.js';
import { kmsCommand } from './kms/definition.js';
import { policyCommand } from './policy/definition.js';
import { relayCommand } from './relay/definition.js';
import { applyHabits, rootCommand } from './root-command.js';
import { runProgramCommand } from './run/definition.js';
import { simulatorCommand } from './simulator/definition.js';
import { verifierCommand } from './verifier/definition.js';
import { verifyCommand } from './verify/definition.js';

/**
 * All commands. Their files declare options only: what a command does is imported when it runs, so that help and version
 * come at once.
 */
export function createProgram(): Command {
  const program = rootCommand();
  program
    .commandsGroup('For developers:')
    .addCommand(devCommand())
    .addCommand(initCommand())
    .addCommand(envCommand())
    .addCommand(buildAgentCommand())
    .commandsGroup('For verifiers:')
    .addCommand(verifyCommand())
    .addCommand(verifierCommand())
    .addCommand(collateralCommand())
    .addCommand(imageCommand())
    .commandsGroup('Inside a confidential machine:')
    .addCommand(runProgramCommand())
    .addCommand(statusCommand())
    .addCommand(infoCommand())
    .addCommand(keyCommand())
    .addCommand(tokenCommand())
    .addCommand(quoteCommand())
    .commandsGroup('Inside one without a guest agent:')
    .addCommand(getKeysCommand())
    .addCommand(getKeyCommand())
    .commandsGroup('Services:')
    .addCommand(kmsCommand())
    .addCommand(fleetCommand())
    .addCommand(policyCommand(askFleet))
    .addCommand(chainCommand(askFolder))
    .addCommand(auditCommand())
    .addCommand(agentCommand())
    .addCommand(relayCommand())
    .addCommand(simulatorCommand())
    .addCommand(configCommand())
    .commandsGroup('Other:')
    .addCommand(doctorCommand())
    .addCommand(completionCommand())
    .addCommand(
      new Command('version')
        .description('print the version')
        .action(() => void process.stdout.write(`${program.version()}\n`)),
    )
    .helpCommand(true);
  applyHabits(program);
  return program;
}
