declare module 'pgpass/lib/helper.js' {
  /** Calls back with the password of the first line that matches. */
  export function getPassword(
    login: { readonly host: string; readonly port: number; readonly database: string; readonly user: string },
    file: NodeJS.ReadableStream,
    found: (password: string | undefined) => void,
  ): void;
}
