import { PassThrough } from 'node:stream';
import { expect, it } from 'vitest';
import { settled } from '../../../test/support/stepped-clock.ts';
import { startRelay } from './relay.ts';

it("after rsync has exited, the relay delivers no more data and still returns the peer's reason", async () => {
  const [fromRsync, toRsync, input, output] = [
    new PassThrough(),
    new PassThrough(),
    new PassThrough(),
    new PassThrough(),
  ];
  let delivered = '';
  toRsync.on('data', (chunk) => (delivered += chunk)).on('error', () => undefined);
  let report = (_: { exitCode: number; stderr: string }): void => undefined;
  const end = new Promise<Parameters<typeof report>[0]>((resolve) => {
    report = resolve;
  });
  const argv = ['release', 'rsync', '--server', '--sender', '-lprce.LsfxCIvu', '.', `${'a'.repeat(64)}/`];
  const relay = startRelay(async () => ({ input, output, end }), argv, fromRsync, toRsync);
  output.write('before');
  await settled();
  const closed = relay.close();
  output.end('after');
  report({ exitCode: 12, stderr: 'the reason' });
  expect(await closed).toEqual({ exitCode: 12, stderr: 'the reason\n' });
  expect(delivered).toBe('before');
});
