import { Argument, Command } from 'commander';
import type { Shell } from './script.ts';

export function completionCommand(): Command {
  return new Command('completion')
    .description('print a script that completes these commands in your shell')
    .addArgument(new Argument('<shell>').choices(['bash', 'zsh', 'fish']))
    .addHelpText(
      'after',
      `
Load it when a shell starts:
  bash  echo 'source <(dstack completion bash)' >> ~/.bashrc
  zsh   echo 'source <(dstack completion zsh)' >> ~/.zshrc    (after compinit)
  fish  dstack completion fish > ~/.config/fish/completions/dstack.fish`,
    )
    .action(async (shell: Shell, _options: object, command: Command) => {
      const { completionScript } = await import('./script.ts');
      process.stdout.write(completionScript(shell, command.parent ?? command));
    });
}
