/**
 * The main process of a sandbox unit. It serves one connection on its standard input and runs one command. rsync starts
 * `task to SOCKET ARGS…` there as its remote shell, which sends the arguments to the socket and then connects the
 * socket to its standard input and output.
 */
import { connect, Socket } from 'node:net';
import { runTaskOrListJob } from '../../agent/systemd/sandboxed-lists.ts';
import { keepHeapSmall } from '../../base/small-heap.ts';
import { serveSandbox } from '../task/server.ts';

function connectRemoteShell(path: string, words: string[]): void {
  const leave = (): never => process.exit(1);
  const socket = connect({ path, allowHalfOpen: true });
  // rsync sends this signal when it gives up. By default Node.js would start its debugger.
  process.on('SIGUSR1', leave);
  socket.on('error', leave).on('end', () => process.exit(0));
  process.stdout.on('error', leave);
  socket.write(`${JSON.stringify(words)}\n`);
  process.stdin.pipe(socket);
  socket.pipe(process.stdout);
}

keepHeapSmall();
const [command, path, ...args] = process.argv.slice(2);
if (command === 'to' && path !== undefined) connectRemoteShell(path, args);
// When this process exits, systemd stops the unit and any processes that the command left behind.
else
  serveSandbox(new Socket({ fd: 0, readable: true, writable: true }), runTaskOrListJob).finally(() => process.exit(0));
