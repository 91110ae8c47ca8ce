/** Runs commands as root on a host, through the user's `ssh`. */

export interface RemoteResult {
  code: number;
  stdout: string;
  stderr: string;
}

/** `input` is the command's standard input. Throws ClusterError 'unavailable' if ssh fails, but not for an exit code. */
export type RootShell = (
  argv: string[],
  options?: { input?: string | Uint8Array | AsyncIterable<Uint8Array> },
) => Promise<RemoteResult>;
