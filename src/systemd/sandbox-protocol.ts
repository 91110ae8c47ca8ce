/**
 * The protocol on a sandbox socket. A frame has one byte for its kind, four for its length, and the payload. Only the
 * daemon and root can connect, but they forward requests from others, so every request is untrusted.
 */
import type { Readable, Writable } from 'node:stream';
import { parseStrictly } from '../base/strict-fields.ts';
import { checkTaskRequest, type TaskRequest } from '../base/tasks/request.ts';

export const frameKinds = {
  /** From the client: the request (first, and only once), standard input, end of input, and a request to stop. */
  request: 1,
  stdin: 2,
  stdinEnd: 3,
  stop: 4,
  /** From the sandbox: the command's output, a keepalive, and the exit status. */
  stdout: 5,
  stderr: 6,
  alive: 7,
  end: 8,
} as const;

export interface Frame {
  kind: number;
  payload: Buffer;
}

/** The maximum frame size in bytes. It fits the longest command line that Linux accepts. */
export const frameBytesMax = 3 << 20;
/** Data is split into frames of at most this size, so that control frames are not delayed. */
const dataBytesMax = 256 << 10;
const headBytes = 5;

export function frame(kind: number, payload: Uint8Array = new Uint8Array()): Buffer {
  const head = Buffer.alloc(headBytes);
  head.writeUInt8(kind, 0);
  head.writeUInt32BE(payload.length, 1);
  return Buffer.concat([head, payload]);
}

/** Resolves when `stream` has drained or is closed. */
export function waitForDrain(stream: Writable): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      stream.off('drain', done).off('close', done);
      resolve();
    };
    if (stream.closed) done();
    else stream.on('drain', done).on('close', done);
  });
}

/** Writes data with back-pressure. The rest is discarded if `stream` closes. */
export async function writeData(stream: Writable, kind: number, data: Uint8Array): Promise<void> {
  for (let at = 0; at < data.length && stream.writable; at += dataBytesMax) {
    if (!stream.write(frame(kind, data.subarray(at, at + dataBytesMax)))) await waitForDrain(stream);
  }
}

/**
 * Yields the frames of a stream, with back-pressure, and never closes the stream. Ends when the stream ends, even
 * within a frame. Throws an Error if a frame is too long or its kind is not in `known`.
 */
export async function* framesOf(source: Readable, known: readonly number[]): AsyncGenerator<Frame> {
  let parts: Buffer[] = [];
  let have = 0;
  let need = headBytes;
  const take = (): Buffer => {
    const all = parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts, have);
    parts = [all];
    return all;
  };
  for await (const chunk of source.iterator({ destroyOnReturn: false })) {
    parts.push(chunk as Buffer);
    have += (chunk as Buffer).length;
    while (have >= need) {
      const all = take();
      const kind = all.readUInt8(0);
      const length = all.readUInt32BE(1);
      if (!known.includes(kind)) throw new Error(`unknown frame kind ${kind}`);
      if (length > frameBytesMax) throw new Error(`a frame of ${length} bytes is too long`);
      need = headBytes + length;
      if (have < need) break;
      const rest = all.subarray(need);
      parts = [rest];
      have = rest.length;
      const payload = all.subarray(headBytes, need);
      need = headBytes;
      yield { kind, payload };
    }
  }
}

export interface SandboxRequest extends Pick<TaskRequest, 'argv' | 'cwd' | 'env' | 'timeoutMs'> {
  /** Whether standard input follows. */
  stdin: boolean;
}

const isText = (value: unknown): value is string => typeof value === 'string';
const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const fields: Record<keyof SandboxRequest, (value: unknown) => boolean> = {
  argv: (value) => Array.isArray(value) && value.every(isText),
  cwd: isText,
  env: (value) => isRecord(value) && Object.values(value).every(isText),
  timeoutMs: (value) => typeof value === 'number',
  stdin: (value) => typeof value === 'boolean',
};

/** Returns the parsed request, or the reason why it is invalid. */
export function parseSandboxRequest(text: string): SandboxRequest | string {
  const value = parseStrictly(text, fields);
  if (typeof value === 'string') return value;
  if (!('argv' in value && 'stdin' in value)) return 'it has no argv or no stdin field';
  const request = value as unknown as SandboxRequest;
  const { stdin: _, ...task } = request;
  try {
    checkTaskRequest(task);
  } catch (error) {
    return (error as Error).message;
  }
  return request;
}
