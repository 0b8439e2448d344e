/**
 * The verifier as a library, `dstack-node/verify`: evidence, time, collateral and expectations in, a verdict out. It
 * starts nothing, loads no native code and uses the network only in `verifyUrl` (docs/guides/verify-library.md).
 */
export { judgeEvidence, verifyEvidence } from './library/judge-evidence.js';
export { verifyUrl } from './library/verify-url.js';
export {
  type ChainedKey,
  type ExpectedKey,
  type ExpectedKeyOwner,
  verifySignatureChain,
} from './library/verify-signature-chain.js';
export { type ExpectFile, parseExpectFile } from './verdict/expect-file.js';
export type { Expected, ExpectedGpus, Input, JudgeOptions, TcbPolicy, UrlOptions } from './verdict/options.js';
export type { GpuStatement, UnprovenAboutGpu } from './verdict/gpu-statement.js';
export type {
  Check,
  CheckName,
  Claims,
  ClaimValue,
  EvidenceVerdict,
  MeasuredApplication,
  Refusal,
  Row,
  RowName,
  TlsKey,
} from './verdict/verdict.js';
export { knownImages, publicServices, recordedSources } from './library/reference-values.js';
export type { ImageRules } from './appraisal/known-images.js';
export type { Fetch, PublicServices } from './public-services.js';
export type { GpusInAnswer, UnboundGpus } from './forms/gpu-answer.js';
export { gpuBindingReportData, gpuNonce } from './gpu/binding.js';
export type { DeviceClaims, MeasurementClaims } from './gpu/claims.js';
export { type DeviceEvidence, isGpuBundle, parseDeviceChain } from './gpu/evidence.js';
export { KeptGpuAnswers } from './gpu/kept-answers.js';
export { type GpuServices, NVIDIA_SERVICES } from './gpu/published.js';
export type { GpuAnswers, GpuOptions, GpuQuestion, GpuVerdict, LookedUpVerdict } from './gpu/options.js';
export { gpusInAnswer, judgeGpus, parseGpuBundle, unboundGpusIn, verifyGpus } from './library/gpus.js';
export { type GpuRoots, nvidiaRoots } from './roots/nvidia-roots.js';
export type { SnpTcbRequirement } from './sev-snp/tcb-requirements.js';
export type { Sources } from './sources.js';
export { AppraisalError } from '../lib/errors/appraisal-error.js';
export { CollateralError } from '../lib/errors/collateral-error.js';
export { VerificationError } from '../lib/errors/verification-error.js';
export { VerifyInputError } from '../lib/errors/verify-input-error.js';
