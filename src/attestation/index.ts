/**
 * The verifier as a library, `dstack-node/verify`: evidence, time, collateral and expectations in, a verdict out. It
 * starts nothing, loads no native code and uses no network of its own (docs/guides/verify-library.md).
 */
export { judgeEvidence, verifyEvidence } from './verdict/judge-evidence.js';
export { type ExpectFile, parseExpectFile } from './verdict/expect-file.js';
export type { Expected, ExpectedGpus, JudgeOptions, TcbPolicy } from './verdict/options.js';
export type { GpuStatement, UnprovenAboutGpu } from './verdict/gpu-statement.js';
export type {
  Check,
  CheckName,
  Claims,
  ClaimValue,
  EvidenceVerdict,
  MeasuredApplication,
  Refusal,
} from './verdict/verdict.js';
export { type ImageRules, knownImages } from './appraisal/known-images.js';
export { ANY_TCB } from './appraisal/policy.js';
export { type Fetch, publicServices, type PublicServices } from './public-services.js';
export { gpusInAnswer, type GpusInAnswer, type UnboundGpus, unboundGpusIn } from './forms/gpu-answer.js';
export { gpuBindingReportData, gpuNonce } from './gpu/binding.js';
export type { DeviceClaims, MeasurementClaims } from './gpu/claims.js';
export { type DeviceEvidence, isGpuBundle, parseDeviceChain, parseGpuBundle } from './gpu/evidence.js';
export { KeptGpuAnswers } from './gpu/kept-answers.js';
export { type GpuServices, NVIDIA_SERVICES } from './gpu/published.js';
export type { GpuAnswers, GpuOptions, GpuQuestion, GpuVerdict, LookedUpVerdict } from './gpu/options.js';
export { judgeGpus, verifyGpus } from './gpu/verify.js';
export { type GpuRoots, nvidiaRoots } from './roots/nvidia-roots.js';
export type { SnpTcbRequirement } from './sev-snp/tcb-requirements.js';
export { recordedSources, type Sources } from './sources.js';
export { AppraisalError } from '../lib/errors/appraisal-error.js';
export { CollateralError } from '../lib/errors/collateral-error.js';
export { VerificationError } from '../lib/errors/verification-error.js';
export { VerifyInputError } from '../lib/errors/verify-input-error.js';
