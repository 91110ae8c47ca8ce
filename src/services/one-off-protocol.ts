/**
 * A one-off command on its way from the client to the process that starts it. The daemon and that process exchange
 * frames on a Unix socket. The package's programs use this file, so it uses only Node.js builtins.
 */
import type { Writable } from 'node:stream';

export interface WindowSize {
  rows: number;
  columns: number;
}

export interface Command {
  /** No variable in it is expanded. */
  argv: string[];
  /** The command outlives its client, and its output goes to the log. */
  detach?: boolean;
  /** It is a program of the host, even if the release is an image. */
  outside?: boolean;
  /** It skips the image's entrypoint. */
  direct?: boolean;
  /** The command gets a terminal of this size. `term` is the value of TERM. */
  terminal?: WindowSize & { term: string };
}

/**
 * A direct command travels without `argv`, which is how 0.9.0 recognises it. The sandbox first answers
 * with the frame 'direct', which only the daemon of 0.9.0 needs.
 */
export type SentCommand = Command | (Omit<Command, 'argv'> & { directArgv: string[] });

export const commandToSend = ({ argv, direct, ...options }: Command): SentCommand =>
  direct ? { ...options, directArgv: argv } : { ...options, argv };

export function receivedCommand(sent: SentCommand): Command {
  if (!('directArgv' in sent)) return sent;
  const { directArgv, ...options } = sent;
  return { ...options, argv: directArgv, direct: true };
}

/** `stop` is the id of a run to end. `onCopy` is that of a task 'run-at', whose copy replaces the service's data. */
export type OneOffRequest = { service: string } & ((Command & { onCopy?: string }) | { stop: string });

export type OneOffInput = { stdin: Uint8Array } | { endOfInput: true } | { resize: WindowSize };

export interface OneOffIo {
  /** `version` is that of the release. Input is read only after this call. */
  started(run: { id: string; version: string }): Promise<void>;
  /** Only `endOfInput` closes the command's input, so that a lost client never looks like a complete file. */
  input: AsyncIterable<OneOffInput>;
  /** A pending promise pauses the command. */
  stdout(chunk: Uint8Array): Promise<void>;
  stderr(chunk: Uint8Array): Promise<void>;
  /** Ends the command. */
  signal: AbortSignal;
}

/** Returns the exit code as a shell reports it. Throws ClusterError if the host refuses, or the result is unknown. */
export type RunOneOff = (request: OneOffRequest, io: OneOffIo) => Promise<number>;

/** The package may be older or newer than the daemon, so kinds are only appended, and unknown ones are ignored. */
const kinds = [
  ...(['command', 'stdin', 'endOfInput', 'resize', 'started', 'stdout', 'stderr', 'alive', 'exit'] as const),
  ...(['received', 'built', 'failed', 'basis'] as const),
  'direct' as const,
];
export type FrameKind = (typeof kinds)[number];

/** The index of the kind, and the length of the data. */
const headerBytes = 5;
/** No message of the API is larger. */
const frameBytesMax = 4 << 20;

/** Resolves when the stream has taken the bytes, or has failed. */
export const written = (to: Writable, bytes: Uint8Array): Promise<void> =>
  new Promise((resolve) => void to.write(bytes, () => resolve()));

export function encodeFrame(kind: FrameKind, content: Uint8Array | string = ''): Buffer {
  const data = typeof content === 'string' ? Buffer.from(content) : content;
  const header = Buffer.alloc(headerBytes, kinds.indexOf(kind));
  header.writeUInt32BE(data.length, 1);
  return Buffer.concat([header, data]);
}

/** Never rejects. */
export const writeFrame = (to: Writable, kind: FrameKind, content: Uint8Array | string = ''): Promise<void> =>
  written(to, encodeFrame(kind, content));

/** Ends when the stream ends or fails, and at a frame that is too large. Never throws. */
export async function* readFrames(
  from: AsyncIterable<Buffer>,
): AsyncGenerator<{ kind: FrameKind | undefined; data: Buffer }, void> {
  let pending: Buffer = Buffer.alloc(0);
  try {
    for await (const chunk of from) {
      pending = Buffer.concat([pending, chunk]);
      while (pending.length >= headerBytes) {
        const length = pending.readUInt32BE(1);
        if (length > frameBytesMax) return;
        if (pending.length < headerBytes + length) break;
        yield { kind: kinds[pending.readUInt8(0)], data: pending.subarray(headerBytes, headerBytes + length) };
        pending = pending.subarray(headerBytes + length);
      }
    }
  } catch {
    // The reader notices that the last frame is missing.
  }
}
