import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { z } from 'zod';
import { isKnownProvider, readProviderName } from '../../../attestation/key-providers.ts';
import { hasProjectsWithoutGcp } from '../../../attestation/platform-rules.ts';
import { gcpProjectList, platformList } from '../../../kms/config/platform-values.ts';
import { hasRule } from '../../../lib/crypto/sealed-env/allowed-envs.ts';
import { loadConfigFile, parseConfig, readConfiguredText } from '../../../lib/config/load-file.ts';
import { enumValue, hexText, pathValue, textValue } from '../../../lib/config/values.ts';
import { isVariableName } from '../../../lib/crypto/sealed-env/variables.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { ConfigError } from '../../../lib/errors/config-error.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';

export const SETTINGS = 'dstack-app.toml';

const MAX_SCRIPT_BYTES = 1024 * 1024;

const httpsUrl = textValue((text) => {
  if (URL.canParse(text) && new URL(text).protocol === 'https:') return text;
  throw new FormatError('must be a URL such as https://kms.example.com:8000');
});

const production = z.strictObject({
  kms_url: httpsUrl.optional(),
  root_ca: pathValue.optional(),
  os_images: z.array(hexText(32)).min(1, 'must list an image').optional(),
  platforms: platformList.min(1, 'must list a platform').optional(),
  gcp_projects: gcpProjectList.min(1, 'must list a project').optional(),
});

const members = z
  .object({
    gateway_enabled: z.boolean(),
    public_logs: z.boolean(),
    public_sysinfo: z.boolean(),
    public_tcbinfo: z.boolean(),
    no_instance_id: z.boolean(),
    secure_time: z.boolean(),
    unsafe_allow_disk_migration: z.boolean(),
    storage_fs: enumValue(['zfs', 'ext4']),
    key_provider: textValue(readProviderName),
    key_provider_id: textValue((text) => hex(readHex(text, 1, 256))),
    allowed_envs: z.array(
      z
        .string()
        .refine(
          (entry) => hasRule(entry) || isVariableName(entry),
          'must be a name of letters, digits and underscores',
        ),
    ),
    pre_launch_script: z
      .string()
      .refine((text) => !text.includes('\n'), 'must be the path of the script, not its text')
      .pipe(pathValue),
  })
  .partial();

const misplaced = z.never('belongs under [production]').optional();

const schema = z.strictObject({
  ...members.shape,
  insecure_unmeasured: z.array(z.string()).default([]),
  production: production.default({}),
  platforms: misplaced,
  gcp_projects: misplaced,
});

/** What the user decides about an application besides its Compose file (docs/reference/application-settings.md). */
export interface Settings {
  /** For `app-compose.json`, under their names there, or in its `requirements`. `pre_launch_script` is the script's text. */
  readonly members: z.infer<typeof members>;
  readonly production: z.infer<typeof production>;
  /** `dstack init` accepts these findings of unmeasured code for production too. */
  readonly insecureUnmeasured: readonly string[];
  /** Path of the pre-launch script. */
  readonly scriptFile?: string | undefined;
}

/** True for a `ca_pubkey` in the place of a path. */
export const isKeyInHex = (text: string): boolean => /^(0x)?[0-9a-f]{64,}$/i.test(text);

/** Empty if the folder has no such file. Paths in it start at that folder. @throws ConfigError */
export function readSettings(folder: string): Settings {
  const path = join(folder, SETTINGS);
  if (!existsSync(path)) return { members: {}, production: {}, insecureUnmeasured: [] };
  const hint = (message: string): string =>
    [...Object.keys(members.shape), 'insecure_unmeasured'].some((key) =>
      /production: Unrecognized keys?: [^;]*/.exec(message)?.[0].includes(key),
    )
      ? `${message} (in TOML a key belongs to the last [table] above it: move it above [production])`
      : message;
  const {
    production: site,
    insecure_unmeasured: insecureUnmeasured,
    ...set
  } = parseConfig(schema, loadConfigFile(path), path, hint);
  const { key_provider: provider = 'kms' } = set;
  if (set.key_provider_id !== undefined && provider !== 'local' && isKnownProvider(provider))
    throw new ConfigError(
      'CONFIG_INVALID',
      `${path}: key_provider_id is for key_provider = "local". A KMS is pinned by root_ca under [production]`,
    );
  if (hasProjectsWithoutGcp({ platforms: site.platforms ?? null, gcpProjects: site.gcp_projects ?? null }))
    throw new ConfigError('CONFIG_INVALID', `${path}: gcp_projects is set, so platforms must have "gcp-tdx"`);
  const scriptFile = set.pre_launch_script && resolve(folder, set.pre_launch_script);
  if (scriptFile !== undefined) set.pre_launch_script = readScript(scriptFile);
  if (site.root_ca !== undefined && !isKeyInHex(site.root_ca)) site.root_ca = resolve(folder, site.root_ca);
  return { members: set, production: site, insecureUnmeasured, scriptFile };
}

/** With LF line ends: every checkout must give the same hash, and bash takes a CR for part of a word. */
function readScript(path: string): string {
  const text = readConfiguredText(path, MAX_SCRIPT_BYTES).replaceAll(/\r\n?/g, '\n');
  // Upstream's SDKs disagree about the hash of a file with an empty script.
  if (text === '')
    throw new ConfigError('CONFIG_INVALID', `${path} is empty: remove pre_launch_script from ${SETTINGS}`);
  return text;
}
