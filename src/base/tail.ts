/** Keeps the end of a process's output. */

/** A bounded buffer for the end of a process's output, where errors usually are. */
export interface Tail {
  add(chunk: Uint8Array): void;
  text(): string;
}

/** Keeps the last `bytesMax` bytes. */
export function createTail(bytesMax: number): Tail {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  return {
    add(chunk) {
      chunks.push(chunk);
      bytes += chunk.length;
      for (let head = chunks[0]; head !== undefined && bytes - head.length >= bytesMax; head = chunks[0]) {
        bytes -= head.length;
        chunks.shift();
      }
    },
    text: () => Buffer.concat(chunks).subarray(-bytesMax).toString('utf8'),
  };
}
