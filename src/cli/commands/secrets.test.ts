import { PassThrough } from 'node:stream';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { ServiceControl } from '../../cluster/deployments/service-api.ts';
import { fakeDeployment, fakeServices } from '../../front/testing/services.ts';
import { createKeyPair, openSecret } from '../../services/secrets/seal.ts';
import { runCli } from '../cli.ts';
import { readPasted } from '../read-pasted.ts';
import { fakeSession, fakeWorld } from '../testing/fakes.ts';

const host = createKeyPair();

/** Returns the exit code, all output, and the values that a host would decrypt. */
async function set(args: string[], input: string | Buffer) {
  const start = vi.fn<ServiceControl['start']>(async () => fakeDeployment());
  const services = fakeServices({ start, recipients: async () => [{ nodeId: 'n1', publicKey: host.publicKey }] });
  const { ctx } = fakeWorld(fakeSession({}, { services }), { readInput: async () => Buffer.from(input) });
  const writes = [ctx.stdout, ctx.stderr].map((stream) => vi.spyOn(stream, 'write'));
  const code = await runCli(['secrets', 'set', ...args, '--yes', '--detach'], ctx);
  const values = start.mock.calls[0]?.[0].secrets?.set.map((secret) => openSecret('shop', secret, host)?.value);
  return { code, values, output: writes.flatMap(({ mock }) => mock.calls).join('') };
}

it.each<[string[], string | Buffer, string[]]>([
  [['KEY'], ' two words \n', [' two words ']],
  [['KEY'], '\uFEFFvalue\r\n', ['value']],
  [['KEY'], Buffer.from('\uFEFFvalué\r\n', 'utf16le'), ['valué']],
  [['KEY'], 'one\r\ntwo\r\n', ['one\ntwo\n']],
  [['KEY', '--raw'], 'value\r\n', ['value\r\n']],
  [['--from', '-'], '\uFEFF# both\r\nA=one\r\nB="two\r\nlines"\r\n', ['one', 'two\nlines']],
])('secrets set %j reads %j', async (args, input, values) => {
  expect(await set(['shop', ...args], input)).toMatchObject({ code: 0, values });
});

it.each<[string[], string, string | Buffer]>([
  [['shop', 'KEY', 'hunter2'], 'cannot be an argument', ''],
  [['shop', 'KEY=hunter2', '--json'], 'cannot be an argument', ''],
  [['shop', 'KEY', '--value=hunter2'], 'cannot be an argument', ''],
  [['KEY=hunter2'], 'cannot be an argument', ''],
  [['KEY', 'hunter2'], 'must name a service', ''],
  [['shop', 'db://hunter2'], 'invalid name', ''],
  [['shop'], 'either a KEY', 'hunter2'],
  [['shop', 'PORT'], 'the host sets it', 'hunter2'],
  [['shop', 'KEY'], 'is empty', '\n'],
  [['shop', 'KEY'], 'not text', 'a\0hunter2'],
  [['shop', 'KEY'], 'not text', Buffer.from('hunter2é', 'latin1')],
  [['shop', 'KEY'], 'too large', 'hunter2'.repeat(5000)],
  [['shop', '--from', '-'], 'line 2', 'A=b\nhunter2'],
  [['shop', '--from', 'A=hunter2'], 'ENOENT', ''],
])('secrets set %j is refused without showing the value: %s', async (args, why, input) => {
  const { output, ...result } = await set(args, input);
  expect(result).toEqual({ code: 2, values: undefined });
  expect(output).toContain(why);
  expect(output).not.toContain('hunter2');
});

it.each([[[' typed \r']], [['{\r\t"a": 1\r}', '\r']], [['-----BEGIN KEY-----\r', 'abc\r', '-----END KEY-----\r']]])(
  'the prompt reads all of %j without echo',
  async (bursts) => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const input = new PassThrough();
    const write = vi.fn(async () => {});
    const read = readPasted(input, { write }, 'Value: ');
    for (const burst of bursts) {
      input.write(burst);
      await vi.advanceTimersByTimeAsync(1000);
    }
    expect(String(await read)).toBe(bursts.join('').replaceAll('\r', '\n'));
    expect(write.mock.calls).toEqual([['Value: '], ['\n']]);
  },
);
