import type { AppAuthorizer } from '../../../kms/authorization/app-authorizer.ts';
import type { ServedRecord } from '../../../kms/keys/stored-epochs.ts';
import { createKmsPolicy, type KmsPolicy } from '../../../kms/policy/kms-policy.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { describeChain } from '../../../kms/config/chain-config.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { createChainPolicy } from '../../../kms/policy/chain/chain-policy.ts';
import { IMAGES_FORMAT } from '../../../verifier/images/known-images-file.ts';
import { readJsonFile } from '../../../lib/config/json-file.ts';
import { POLICY_FORMAT } from '../../../kms/policy/file/policy-format.ts';
import { probeWebhook } from '../../../kms/policy/webhook/probe-webhook.ts';
import { concernsIn, type ServiceWarning } from '../../../kms/policy/webhook/service-concerns.ts';
import type { Format, Parts } from '../../../lib/config/watched-json-file.ts';
import { webhookAddress } from '../../../kms/policy/webhook/webhook-address.ts';
import { WebhookStatusError } from '../../../kms/policy/webhook/webhook-exchange.ts';
import { NOBODY } from '../../../kms/policy/webhook/webhook-generation.ts';
import { createWebhookPolicy, type WebhookOptions } from '../../../kms/policy/webhook/webhook-policy.ts';
import { isDenial } from '../../../kms/authorization/denial.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { buildVersion } from '../../../lib/files/build-version.ts';
import { type Outcome, PATIENCE_MS, type Trial, type TrialStatus, trial } from './trial.ts';

/** Opens the policy as a start does, and holds it against the revision in `record`. No newer one is recorded. */
export function openPolicy(config: KmsConfig, record: ServedRecord | undefined): KmsPolicy {
  const policy = createKmsPolicy(config, buildVersion().version, SILENT);
  const { seenRevision } = policy;
  seenRevision.resume(record?.policyRevisions?.[seenRevision.source], async () => undefined);
  return policy;
}

/** Opens the policy for one question. @throws PolicyWentBack; as `ask` */
export async function askPolicy<T>(
  config: KmsConfig,
  ask: (policy: AppAuthorizer) => Promise<T>,
  record?: ServedRecord,
): Promise<T> {
  // Without images the policy touches no cache.
  const image = { ...config.image, verify: false };
  const authApi = { ...config.authApi, ...(config.authApi.type === 'webhook' && { timeoutMs: PATIENCE_MS }) };
  const policy = openPolicy({ ...config, image, authApi }, record);
  try {
    // With the older calls, `ask` may never reach the service.
    if (policy.seenRevision.highest.number > 0) await policy.authorizer.info();
    return await ask(policy.authorizer);
  } finally {
    policy.close();
  }
}

/** Whether the release policy can decide, and what it lists. */
export function tryPolicy({ authApi, enforceSelfAuthorization }: KmsConfig): Promise<Trial> {
  switch (authApi.type) {
    case 'webhook':
      return trial('policy', `GET ${webhookAddress(authApi.url).shownUrl('')}`, async () => {
        let concerns: readonly ServiceWarning[] = [];
        await probeWebhook(authApi.url, (json) => (concerns = concernsIn(json)), authApi.ca);
        const outcome = await askForDecision(authApi);
        if (concerns.length === 0) return outcome;
        // A mistake fails this check wherever the file is.
        const isFailed =
          outcome.status === 'failed' || concerns.some(({ code }) => ['mistake', 'stale'].includes(code));
        const says = [outcome.says, ...concerns.map(({ detail }) => detail)].join('; ');
        return { ...outcome, status: isFailed ? 'failed' : 'warning', says };
      });
    case 'chain':
      return trial('policy', describeChain(authApi), async () => {
        const policy = createChainPolicy(authApi);
        const { summary, warnings } = await policy.review().finally(() => policy.close());
        return { status: warnings.length > 0 ? 'warning' : 'ok', says: [summary, ...warnings].join('; ') };
      });
    case 'dev':
      return trial('policy', 'core.auth_api.type = "dev"', async () => ({
        status: 'warning',
        says: 'every genuine caller gets keys',
      }));
    case 'file':
      return tryFile('policy', authApi.path, POLICY_FORMAT, ({ general, kms, apps }) => {
        const counts = `${apps?.size ?? 0} applications, ${general?.osImages.length ?? 0} OS images, ${kms?.mrAggregated.length ?? 0} KMSs`;
        const deniesDevices = kms?.allowAnyDevice === false && kms.devices.length === 0;
        if ((kms?.mrAggregated.length === 0 || deniesDevices) && enforceSelfAuthorization)
          return { status: 'failed', says: `${counts}: this KMS itself is not allowed to run` };
        return { says: counts };
      });
  }
}

/** Any web server responds, so the service must decide about a machine that does not exist. */
async function askForDecision(options: Omit<WebhookOptions, 'version'>): Promise<Outcome> {
  const policy = createWebhookPolicy({ ...options, version: buildVersion().version, timeoutMs: PATIENCE_MS });
  try {
    await policy.authorizeApp(NOBODY, 'app_get_key');
    return { status: 'warning', says: 'allows a machine whose measurements are all zeros' };
  } catch (error) {
    if (isDenial(error)) return { status: 'ok', says: 'answers, and denies an unknown machine' };
    const says = `gives no decision: ${messageChain(error)}`;
    const isPolicyService = (): Promise<boolean> =>
      policy.info().then(
        () => true,
        () => false,
      );
    return mayBeAboutMachine(error) && (await isPolicyService())
      ? { status: 'warning', says, untried: 'whether the policy service decides about any application' }
      : { status: 'failed', says };
  }
}

/**
 * Upstream's services deny an unknown application with status 200, also one without a contract. Another service may
 * use a client error or an incomplete answer for that, and still allow the applications that it knows.
 */
function mayBeAboutMachine(error: unknown): boolean {
  if (error instanceof WebhookStatusError) return [400, 401, 403, 404, 422].includes(error.httpStatus);
  return error instanceof PolicyError && error.code === 'BACKEND_ANSWER_INVALID';
}

/** The list of known images, if one is configured. */
export function tryKnownImages({ image }: KmsConfig): readonly Promise<Trial>[] {
  const { knownMeasurements: path, verify } = image;
  if (path === null || !verify) return [];
  return [tryFile('known images', path, IMAGES_FORMAT, ({ images }) => ({ says: `${images?.size ?? 0} images` }))];
}

function tryFile<T extends Parts>(
  subject: string,
  path: string,
  format: Format<T>,
  describe: (parts: T) => { readonly status?: TrialStatus; readonly says: string },
): Promise<Trial> {
  return trial(subject, path, async () => {
    const { json, conflicts, repetitions } = readJsonFile(path);
    const { parts, problems, warnings = [] } = format.understand(json, conflicts);
    const mistakes = [...problems, ...repetitions];
    if (mistakes.length > 0) return { status: 'failed', says: [...mistakes, ...warnings].join('; ') };
    const { status = warnings.length > 0 ? 'warning' : 'ok', says } = describe(parts);
    return { status, says: [says, ...warnings].join('; ') };
  });
}
