import * as library from 'dstack-node/verify';
import { checkVerifier } from './verifier.mjs';

export const probe = (given) => checkVerifier(library, given);
