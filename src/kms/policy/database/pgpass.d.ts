declare module 'pgpass' {
  /** Looks a password up in `~/.pgpass` or the file in PGPASSFILE, as libpq does. */
  export default function pgpass(
    login: { readonly host: string; readonly port: number; readonly database: string; readonly user: string },
    found: (password: string | undefined) => void,
  ): void;
}
