import { Command } from 'commander';
import { agentCommand } from './agent/definition.ts';
import { imageCommand } from './image/definition.ts';
import { auditCommand } from './audit/definition.ts';
import { infoCommand, keyCommand, quoteCommand, statusCommand, tokenCommand } from './agent-client/definition.ts';
import { buildAgentCommand } from './build-agent/definition.ts';
import { chainCommand } from './chain/definition.ts';
import { collateralCommand } from './collateral/definition.ts';
import { completionCommand } from './completion/definition.ts';
import { configCommand } from './config/definition.ts';
import { devCommand } from './dev/definition.ts';
import { doctorCommand } from './doctor/definition.ts';
import { envCommand } from './env/definition.ts';
import { askFleet, askFolder, fleetCommand } from './fleet/definition.ts';
import { initCommand } from './init/definition.ts';
import { getKeyCommand, getKeysCommand } from './kms-client/definition.ts';
import { kmsCommand } from './kms/definition.ts';
import { policyCommand } from './policy/definition.ts';
import { relayCommand } from './relay/definition.ts';
import { applyHabits, rootCommand } from './root-command.ts';
import { runProgramCommand } from './run/definition.ts';
import { simulatorCommand } from './simulator/definition.ts';
import { verifierCommand } from './verifier/definition.ts';
import { verifyCommand } from './verify/definition.ts';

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
