import type { Readable, Writable } from 'node:stream';

/** From the client's side: a pull reads a release from the server, and a push writes one to it. */
export type Direction = 'pull' | 'push';

/** What a transfer cost. */
export interface TransferStats {
  /** Over the wire, both ways. */
  bytesTransferred: number;
}

/** The timeout and cancellation of a transfer. */
export interface TransferLimits {
  signal?: AbortSignal;
  /** Timeout of the whole transfer, ms. Default 600,000. */
  timeoutMs?: number;
}

/** A channel to the server. */
export interface BytePipe {
  /** To the server. End it when the client has no more to send; destroy it to abort the transfer. */
  input: Writable;
  /** From the server. */
  output: Readable;
  /** The server's result. Rejects if the channel breaks. */
  end: Promise<{ exitCode: number; stderr: string }>;
  /** The bytes sent and received so far. */
  bytes?(): number;
}

/** Opens the channel for one transfer. `signal` closes it. */
export type OpenPipe = (request: {
  direction: Direction;
  hash: string;
  capabilities: string;
  signal?: AbortSignal;
}) => Promise<BytePipe> | BytePipe;

export interface Channel extends TransferLimits {
  openPipe: OpenPipe;
}

export interface PullRequest extends Channel {
  /** buildHash of the requested release. */
  hash: string;
  /** The destination directory, which must exist. Identical files in it are kept. */
  into: string;
  /** Local releases whose files need not be transferred. Each file is compared before it is reused. */
  have: string[];
}

export interface PushRequest extends Channel {
  hash: string;
  /** Directory that is sent. */
  dir: string;
}

export interface CopyRequest extends TransferLimits {
  from: string;
  into: string;
  have: string[];
}

export interface ServeRequest {
  direction: Direction;
  /** The one directory that is read (pull) or filled (push). */
  directory: string;
  /** The capabilities that the client announced. No other argument of the client is used. */
  capabilities: string;
  /** For a push, as in PullRequest. A pull ignores it. */
  have: string[];
  input: Readable;
  output: Writable;
  signal?: AbortSignal;
}

/** The result on the server's side. */
export interface ServeResult {
  /** The exit code that is passed to the client; null if a signal ended the program. */
  exitCode: number | null;
  stderr: string;
  /** Whether this node's disk caused the failure. */
  diskFailed: boolean;
}

/**
 * Transfers file trees exactly: names, links, permissions and contents. Files are compared by content. The result is a
 * partial tree, which only the release store turns into a release. Client methods throw ClusterError 'transfer-failed',
 * 'disk', or the server's error.
 */
export interface Transfer {
  pull(request: PullRequest): Promise<TransferStats>;
  /** Like `pull`, on a tree that should be complete. `changed` lists the entries that differed from the server's. */
  pullItemized(request: PullRequest): Promise<TransferStats & { changed: string[] }>;
  push(request: PushRequest): Promise<TransferStats>;
  /** From directory to directory on this host. */
  copy(request: CopyRequest): Promise<TransferStats>;
  /**
   * Runs the server side, with arguments that it builds itself. Ends when the client ends, a stream breaks, or `signal`
   * aborts. Throws ClusterError 'usage' for invalid capabilities.
   */
  serve(request: ServeRequest): Promise<ServeResult>;
}

/** How far packing, an upload or staging has come. A transfer counts only the missing contents, before compression. */
export interface Progress {
  files: number;
  filesTotal: number;
  bytes: number;
  bytesTotal: number;
}
