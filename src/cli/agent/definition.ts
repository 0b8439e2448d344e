import { Command } from 'commander';
import { limitAgentHeap } from '../../daemon/heap-limits.ts';
import { startsQuickly, turnToStart } from '../../lib/config/quick-start.ts';

export function agentCommand(): Command {
  return new Command('agent')
    .description('run the guest agent: quotes, keys, certificates and signatures for applications')
    .option('-c, --config <file>', 'TOML, or JSON unless it ends in .toml')
    .option('-w, --watchdog', 'show the service manager that the agent answers, as often as it asks to', false)
    .action(async ({ config, watchdog }: { config?: string; watchdog: boolean }) => {
      if (!startsQuickly()) await limitAgentHeap();
      const { runAgent } = await import('./run.ts');
      await turnToStart();
      await runAgent(config ?? null, watchdog);
    });
}
