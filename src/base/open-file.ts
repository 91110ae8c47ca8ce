/** File descriptors that a `using` declaration closes. Node.js has that only for its asynchronous handles. */
import { closeSync, openSync, type PathLike } from 'node:fs';

export interface OpenFile extends Disposable {
  readonly fd: number;
}

/** Takes over a descriptor that is already open. */
export const ownDescriptor = (fd: number): OpenFile => ({ fd, [Symbol.dispose]: () => closeSync(fd) });

/** Like `openSync`. Throws errno errors. */
export const openFile = (path: PathLike, flags: string | number, mode?: number): OpenFile =>
  ownDescriptor(openSync(path, flags, mode));
