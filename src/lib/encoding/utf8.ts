/** Strict: throws TypeError for malformed bytes, and keeps a byte order mark. */
export const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
