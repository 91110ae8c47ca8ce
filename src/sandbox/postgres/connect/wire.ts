/** The messages of PostgreSQL's protocol 3. Texts are read and written as Latin-1, which keeps the bytes of any encoding. */
import type { Readable, Writable } from 'node:stream';

export interface Message {
  /** One letter. The first message of a client has none. */
  type: string;
  body: Buffer;
}

export function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

/** Each string ends with a zero byte. */
export const message = (type: string, ...parts: (string | Buffer)[]): Message => ({
  type,
  body: Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(`${part}\0`, 'latin1') : part))),
});

/** The first `count` strings. */
export const stringsOf = (body: Buffer, count?: number): string[] => body.toString('latin1').split('\0', count);

export const errorMessage = (severity: 'ERROR' | 'FATAL', sqlState: string, text: string): Message =>
  message('E', `S${severity}`, `V${severity}`, `C${sqlState}`, `M${text}`, '');

const encode = ({ type, body }: Message): Buffer[] => [Buffer.from(type, 'latin1'), int32(body.length + 4), body];

/** Resolves when the stream takes more, or has closed. Never rejects. */
export async function send(to: Writable, ...messages: Message[]): Promise<void> {
  if (!to.writable || to.write(Buffer.concat(messages.flatMap(encode)))) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  to.on('drain', resolve).on('close', resolve);
  await promise;
  to.off('drain', resolve).off('close', resolve);
}

/** The promises reject if the stream ends or fails, and for a message that is larger than `bytesMax`. */
export class MessageReader {
  private readonly chunks: AsyncIterator<Buffer>;
  private pending: Buffer = Buffer.alloc(0);

  constructor(from: Readable) {
    this.chunks = from[Symbol.asyncIterator]();
  }

  async read(bytesMax: number): Promise<Message> {
    const type = (await this.take(1)).toString('latin1');
    return { type, body: await this.readBody(bytesMax) };
  }

  /** Reads a message that has no type. */
  async readBody(bytesMax: number): Promise<Buffer> {
    const length = (await this.take(4)).readInt32BE() - 4;
    if (length < 0 || length > bytesMax) throw new Error(`a message has ${length} bytes`);
    return this.take(length);
  }

  /** Yields all bytes that have not been read. */
  async *rest(): AsyncGenerator<Buffer> {
    yield this.pending;
    for (let next = await this.chunks.next(); !next.done; next = await this.chunks.next()) yield next.value;
  }

  private async take(count: number): Promise<Buffer> {
    const parts = [this.pending];
    for (let length = this.pending.length; length < count;) {
      const next = await this.chunks.next();
      if (next.done) throw new Error('the connection has ended');
      parts.push(next.value);
      length += next.value.length;
    }
    const all = parts.length === 1 ? this.pending : Buffer.concat(parts);
    this.pending = all.subarray(count);
    return all.subarray(0, count);
  }
}
