/** Sends a part of a file through one buffer. A read stream allocates one for each chunk, which doubles the time. */
import { open } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';

/** A stalled download keeps this much memory. */
const chunkBytes = 256 << 10;

/**
 * Ends the response, unless the client has left. Throws errno errors, and an Error if the file has become shorter.
 * @param closed resolves when the client has left
 */
export async function copyFile(
  path: string,
  { start, length }: { start: number; length: number },
  response: ServerResponse,
  closed: Promise<void>,
): Promise<void> {
  await using file = await open(path);
  const buffer = Buffer.allocUnsafeSlow(Math.min(length, chunkBytes));
  // A write to a connection that has closed may never call back.
  let resume = (): void => {};
  void closed.then(() => resume());
  for (let sent = 0; sent < length;) {
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, length - sent), start + sent);
    if (response.destroyed) return;
    if (bytesRead === 0) throw new Error(`${path} has become shorter during its download`);
    await new Promise<void>((resolve) => {
      resume = resolve;
      response.write(buffer.subarray(0, bytesRead), () => resolve());
    });
    sent += bytesRead;
  }
  response.end();
}
