/**
 * The verifier as a library, `dstack-node/verify`: evidence, time, collateral and expectations in, a verdict out. It
 * starts nothing, loads no native code and uses the network only in `verifyUrl` (docs/guides/verify-library.md).
 */
export { judgeEvidence, verifyEvidence } from './library/judge-evidence.ts';
export { verifyUrl } from './library/verify-url.ts';
export {
  type ChainedKey,
  type ExpectedKey,
  type ExpectedKeyOwner,
  verifySignatureChain,
} from './library/verify-signature-chain.ts';
export { type ExpectFile, parseExpectFile } from './verdict/expect-file.ts';
export type { Expected, ExpectedGpus, Input, JudgeOptions, TcbPolicy, UrlOptions } from './verdict/options.ts';
export type { GpuStatement, UnprovenAboutGpu } from './verdict/gpu-statement.ts';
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
} from './verdict/verdict.ts';
export { knownImages, publicServices, recordedSources } from './library/reference-values.ts';
export type { ImageRules } from './appraisal/known-images.ts';
export type { Fetch, PublicServices } from './public-services.ts';
export type { GpusInAnswer, UnboundGpus } from './forms/gpu-answer.ts';
export { gpuBindingReportData, gpuNonce } from './gpu/binding.ts';
export type { DeviceClaims, MeasurementClaims } from './gpu/claims.ts';
export { type DeviceEvidence, isGpuBundle, parseDeviceChain } from './gpu/evidence.ts';
export { KeptGpuAnswers } from './gpu/kept-answers.ts';
export { type GpuServices, NVIDIA_SERVICES } from './gpu/published.ts';
export type { GpuAnswers, GpuOptions, GpuQuestion, GpuVerdict, LookedUpVerdict } from './gpu/options.ts';
export { gpusInAnswer, judgeGpus, parseGpuBundle, unboundGpusIn, verifyGpus } from './library/gpus.ts';
export { type GpuRoots, nvidiaRoots } from './roots/nvidia-roots.ts';
export type { SnpTcbRequirement } from './sev-snp/tcb-requirements.ts';
export type { Sources } from './sources.ts';
export { AppraisalError } from '../lib/errors/appraisal-error.ts';
export { CollateralError } from '../lib/errors/collateral-error.ts';
export { VerificationError } from '../lib/errors/verification-error.ts';
export { VerifyInputError } from '../lib/errors/verify-input-error.ts';
