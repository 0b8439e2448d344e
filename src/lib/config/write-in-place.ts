/** Milliseconds for which a watched file may be gone or incomplete, because an editor writes it in place. */
export const WRITE_MS = 2_000;

/** Milliseconds between two looks at a watched file while nothing else reads it. */
export const LOOK_MS = 500;
