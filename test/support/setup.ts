// Tests verify signatures with the same implementation as the services.
import { useNativeP256 } from '../../src/verifier-pool/native-p256.js';

useNativeP256();
