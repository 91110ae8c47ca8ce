/**
 * What the daemon and the program in a build's sandbox exchange, as the frames of ./one-off-protocol.ts:
 *
 * 1. The daemon sends `command` with the BuildOrder as JSON.
 * 2. `stdin` and `stdout` carry the client's upload of the source (release/exchange.ts). The program is the receiver.
 *    It sends `received` where a receiver would end its output, and the daemon answers with `endOfInput`.
 * 3. `stderr` carries the build's output, at any time, with secrets masked.
 * 4. The program sends `started` when it begins to pack the release, and then `built` with the BuildResult as JSON.
 *    Between them, it may send `basis` with a BuildBasis as JSON.
 * 5. `stdin` and `stdout` carry the upload of the release. The program is the sender, and the daemon passes it to the
 *    receiving sandbox. The daemon sends `endOfInput` when the receiver's output ends. If the order has `maySpool` and
 *    the result has `isSpooled`, the contents go into a file instead, from which root imports them.
 *
 * Instead of any step, the program may send `failed` with an `errorLine`. It ends when the socket closes. The script runs
 * as the program's user, so the daemon trusts nothing that it reads.
 */
import type { BuildRequest, BuildResult } from '../ports/builds.ts';
import type { TransferIo } from '../release/exchange.ts';

/** The client's side of a build, as the build host's daemon sees it. */
export interface BuildIo {
  /** The two directions of the source's upload. */
  input: AsyncIterable<Uint8Array>;
  output(chunk: Buffer): Promise<void>;
  /** Receives the build's output. A pending promise pauses the build. Neither function rejects. */
  log(chunk: Buffer): Promise<void>;
  /** Ends the build. */
  signal: AbortSignal;
}

/** How a client follows a build. */
export interface BuildWatch extends Pick<TransferIo, 'onProgress'> {
  /** Receives the build's output in chunks, which may end anywhere and contain any byte. A pending promise pauses it. */
  log(chunk: Uint8Array): Promise<void> | void;
  /** Ends the build. */
  signal?: AbortSignal | undefined;
}

/**
 * Runs a build that the leader has admitted. With `mayRepeat`, the host may try to do without a sandbox, and returns
 * 'repeat' if that has used up the upload. Throws ClusterError 'release-invalid' if the script fails.
 */
export type RunBuild = (
  ticket: { service: string; id: string; mayRepeat?: boolean },
  io: BuildIo,
) => Promise<BuildResult | 'repeat'>;

/** The daemon keeps one basis for each service in memory. */
export const basisBytesMax = 128 << 10;

/** A build's cache has these while it has the result of `install`. Directories precede their content. */
export const installMarks = ['installed', 'installed/install', 'installed/install/inventory-1.json', 'installed/trees'];

/** The directory of a built release that has its Node.js: bin/node, bin/npm and lib/node_modules. */
export const nodeDirectory = '.claudecluster-node';

/** The file for those contents, in the /tmp of a build on an installed host. */
export const spoolName = (release: string): string => `${release}.contents`;

/** The recipe's `output`, from the top of the source. */
export const outputPath = ({ spec: { workspace }, recipe: { output } }: BuildRequest): string | undefined =>
  workspace && output ? `${workspace}/${output}` : output;

/** On installed hosts, a build runs in this directory, and its release appears there again when it runs. */
export const buildPath = '/var/lib/claudecluster/build/app';
