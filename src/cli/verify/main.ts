// `dstack verify` without the other commands: the npm package has it as a bundle of its own, which starts faster.
import { applyHabits, rootCommand } from '../root-command.ts';
import { runProgram } from '../run-program.ts';
import { verifyCommand } from './definition.ts';

const program = rootCommand().addCommand(verifyCommand());
applyHabits(program);
// Not awaited: the chunks that the command loads may import this one, and would wait for it.
void runProgram(program);
