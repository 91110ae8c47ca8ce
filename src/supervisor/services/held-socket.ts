/** Holds the port of a service with `socket: true`, as its socket unit does on an installed host. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import net from 'node:net';
import { getSystemErrorName } from 'node:util';

export interface HeldSocket {
  /** Returns the descriptor in blocking mode, as systemd passes it. The previous process may have changed that. */
  descriptor(): number;
  close(): void;
}

/** libuv's handle. The methods return 0 or a negative errno. */
interface Handle {
  fd: number;
  getsockname(address: object): number;
  setBlocking(blocking: boolean): number;
  close(): void;
}

/** A `net.Server` would accept the service's connections. This function, which `node:cluster` uses, only binds. */
type Binder = { _createServerHandle(address: string, port: number, family: 4): Handle | number };

/** It exits before its event loop can accept a connection. */
const listenScript = "require('net').createServer().listen({ fd: 3 }, 4096, () => process.exit(0))";

/**
 * Listens on the loopback port and never accepts. Throws an Error whose message is the reason, such as EADDRINUSE.
 * @param onBound is called before a health check can find the socket
 */
export async function holdSocket(port: number, onBound: (fd: number) => void): Promise<HeldSocket> {
  const handle = (net as unknown as Binder)._createServerHandle('127.0.0.1', port, 4);
  if (typeof handle === 'number') throw new Error(getSystemErrorName(handle));
  try {
    // libuv reports a taken port only at the next call.
    const status = handle.getsockname({});
    if (status !== 0) throw new Error(getSystemErrorName(status));
    onBound(handle.fd);
    const child = spawn(process.execPath, ['-e', listenScript], {
      stdio: ['ignore', 'ignore', 'ignore', handle.fd],
      timeout: 30_000,
    });
    const [exitCode] = await once(child, 'exit');
    if (exitCode !== 0) throw new Error('listen failed');
  } catch (error) {
    handle.close();
    throw error;
  }
  return {
    descriptor() {
      handle.setBlocking(true);
      return handle.fd;
    },
    close: () => handle.close(),
  };
}
