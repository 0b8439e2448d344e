import * as library from '@dstack/sdk/verify';
import { checkVerifier } from './verifier.mjs';

export const probe = (given) => checkVerifier(library, given);
