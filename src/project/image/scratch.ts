/** One temporary file for decompressed bytes. It is created on demand, so most deployments have none. */
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { removeOnTermination } from '../../base/termination.ts';
import { ClusterError } from '../../errors.ts';

export class Scratch {
  /** '' until something is appended. */
  file = '';
  size = 0;
  private fd: number | undefined;
  private readonly cleanUps: (() => void)[] = [];
  private readonly parent: string;

  constructor(parent: string) {
    this.parent = parent;
  }

  /** Throws ClusterError 'disk'. */
  append(chunk: Buffer): void {
    try {
      this.fd ??= this.create();
      for (let at = 0; at < chunk.length;) at += writeSync(this.fd, chunk, at, chunk.length - at, this.size + at);
      this.size += chunk.length;
    } catch (thrown) {
      const detail = {
        seen: (thrown as Error).message,
        next: 'free disk space there, or set TMPDIR to another directory',
      };
      throw new ClusterError('disk', `cannot decompress the image in ${this.parent}`, detail, thrown);
    }
  }

  remove(): void {
    if (this.fd !== undefined) closeSync(this.fd);
    this.fd = undefined;
    for (const cleanUp of this.cleanUps.splice(0)) cleanUp();
  }

  private create(): number {
    const dir = mkdtempSync(join(this.parent, 'claudecluster-image-'));
    this.cleanUps.push(() => rmSync(dir, { recursive: true, force: true }), removeOnTermination(dir));
    this.file = join(dir, 'contents');
    return openSync(this.file, 'wx', 0o600);
  }
}
