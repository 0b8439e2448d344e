import type { Log } from '../lib/log/log.ts';
import { changedKeys, type ConfigDocument, type ConfigNews } from '../lib/config/config-files.ts';
import { messageChain } from '../lib/errors/base.ts';

export interface ConfigReloadOptions<Config> {
  readonly log: Log;
  /** The configuration at process start. */
  readonly started: ConfigDocument;
  readonly read: () => ConfigDocument;
  /** @throws ConfigError naming every invalid key */
  readonly check: (document: ConfigDocument) => Config;
  /**
   * Keys that can change while the process runs. Each function applies the new value, or throws and keeps the old one.
   */
  readonly live: Readonly<Record<string, (config: Config) => void>>;
}

/**
 * Reads and checks the configuration again. Live keys take effect; for others the log says that they need a restart. An
 * invalid configuration changes nothing. Values are never logged, as some are secrets. Does not throw.
 */
export function configReload<Config>({
  log,
  started,
  read,
  check,
  live,
}: ConfigReloadOptions<Config>): () => ConfigNews {
  let inForce = started.value;
  return () => {
    try {
      const document = read();
      const config = check(document);
      const changed = changedKeys(inForce, document.value);
      const applied = changed.filter((key) => live[key] !== undefined);
      for (const key of applied) live[key]?.(config);
      const needRestart = changedKeys(started.value, document.value).filter((key) => live[key] === undefined);
      inForce = document.value;
      log.info(
        { files: document.files, changed: applied, needRestart },
        needRestart.length === 0 ? 'configuration read again' : 'configuration read again: some changes need a restart',
      );
      return { needRestart, problem: null };
    } catch (error) {
      const problem = messageChain(error);
      log.error({ error: problem }, 'the configuration would not start: nothing was changed');
      return { needRestart: [], problem };
    }
  };
}
