import type { Readable } from 'node:stream';

/** How a sandboxed program ended. */
export interface SandboxedExit {
  /** null when a signal ended it, or when it did not start. */
  exitCode: number | null;
  signal: string | null;
  /** Why it could not be started; '' when it was. */
  spawnError: string;
}

/**
 * Runs a program in `cwd`, in a sandbox without access to keys, the network or other paths.
 * @throws ClusterError 'service-manager' if the host provides no sandbox
 */
export type RunSandboxed = (
  argv: string[],
  cwd: string,
  io: {
    stdin: Readable;
    /** A returned promise pauses the program until it resolves. A rejection ends the program. */
    onStdout: (chunk: Uint8Array) => void | Promise<void>;
    onStderr: (chunk: Uint8Array) => void | Promise<void>;
    signal: AbortSignal;
  },
) => Promise<SandboxedExit>;
