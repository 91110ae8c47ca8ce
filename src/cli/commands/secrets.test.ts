// biome-ignore-all lint/suspicious/noTemplateCurlyInString: .env files have such references
import { PassThrough } from 'node:stream';
import { expect, it, onTestFinished, vi } from 'vitest';
import { fakeDeployment, fakeServices } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { createKeyPair, openSecret } from '../../services/secrets/seal.ts';
import { runCli } from '../cli.ts';
import { readPasted } from '../read-pasted.ts';
import { fakeSession, fakeWorld } from '../testing/fakes.ts';

const host = createKeyPair();

/** Returns the exit code, all output, and the values that a host would decrypt. */
async function set(args: string[], input: string | Buffer, inEnv: string[] = []) {
  const start = vi.fn<ServiceControl['start']>(async () => fakeDeployment());
  const services = fakeServices({
    start,
    envNames: async () => inEnv,
    recipients: async () => [{ nodeId: 'n1', publicKey: host.publicKey }],
  });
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
  [['shop', '--from', '-'], 'line 3: expected NAME=value', 'A="b\nc"\nexport hunter2'],
  [['shop', '--from', '-'], 'line 1: a quote is not closed', 'A="hunter2\nB="c"\n'],
  [['shop', '--from', '-'], 'line 1: a quote is not closed', "A='b'hunter2"],
  [['shop', '--from', '-'], 'line 2: expected NAME=value', 'A=\n"hunter2"'],
  [['shop', '--from', '-'], 'line 2: invalid name', 'A=b\nhunter2.c=d'],
  [['shop', '--from', '-'], 'line 2 is not UTF-8', Buffer.from('A=b\nB=hunter2é', 'latin1')],
  [['shop', '--from', '-'], '0 variables to set; line 1: PORT is skipped', 'PORT=hunter2'],
  [['shop', '--from', 'A=hunter2'], 'ENOENT', ''],
])('secrets set %j is refused without showing the value: %s', async (args, why, input) => {
  const { output, ...result } = await set(args, input);
  expect(result).toEqual({ code: 2, values: undefined });
  expect(output).toContain(why);
  expect(output).not.toContain('hunter2');
});

it.each<[string, string[], string]>([
  ['export A=hunter2\n; a comment\n  B = two words  ', ['hunter2', 'two words'], ''],
  ['A=hunter2#b\nB=#c0ffee\nC="one # two"', ['hunter2#b', '#c0ffee', 'one # two'], ''],
  ["A='hunter2\\n${HOME}'\rB: yaml\r", ['hunter2\\n${HOME}', 'yaml'], ''],
  ['A="hunter2" # a note', ['hunter2'], ''],
  ['A=hunter2#b # a note', ['hunter2#b'], ''],
  ['A="hunter2\\ntwo"', ['hunter2\ntwo'], ''],
  ['A=hunter2\\b', ['hunter2\\b'], ''],
  ['A=`hunter2 \'b\' "c"`', ['hunter2 \'b\' "c"'], ''],
  ['A="{"hunter2":"b#c"}"', ['{"hunter2":"b#c"}'], ''],
  ['A=db://${hunter2}/b', ['db://${hunter2}/b'], 'line 1: the value of A seems to refer to a variable'],
  ['PORT=3000\nA=hunter2', ['hunter2'], 'line 1: PORT is skipped, because the host sets it'],
  ['A=hunter2\nB= # fill in', ['hunter2'], 'line 2: B is skipped, because it is empty'],
  ['A=wrapped\nhunter2=', ['wrapped'], 'line 2: the variable is skipped'],
  ['A=first\nA=hunter2', ['hunter2'], 'line 1: A is skipped, because line 2 sets it again'],
  ['A="hunter2\nCOLOR="#fff"', ['hunter2\nCOLOR='], 'check its closing quote'],
  ['A=“hunter2”', ['“hunter2”'], 'typographic quotes'],
])('secrets set --from reads %j as %j, and notes "%s" without the value', async (input, values, note) => {
  const { output, ...result } = await set(['shop', '--from', '-'], input);
  expect(result).toEqual({ code: 0, values });
  expect(output).toMatch(note || /^(?!.*line \d)/s);
  expect(output).not.toContain('hunter2');
});

it('secrets set --json has the notes in the plan, and prints nothing but JSON', async () => {
  const { output } = await set(['shop', '--from', '-', '--json'], 'PORT=1\nA=hunter2');
  const [first] = output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(first.plan.notes).toContain('line 1: PORT is skipped, because the host sets it');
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

const conflict = '`env` in the manifest also sets MAIL_HOST. The secret hides it';

it('secrets set --from names a variable that `env` sets too', async () => {
  const { output } = await set(['shop', '--from', '-'], 'MAIL_HOST=hunter2\nTOKEN=hunter2', ['MAIL_HOST', 'TITLE']);
  expect(output).toContain(conflict);
  expect(output).not.toContain('hunter2');
});

it('secrets list names a secret that hides a variable of `env`, also in JSON', async () => {
  const secrets = ['MAIL_HOST', 'TOKEN'].map((name) => ({ name, setAt: '2026-01-01T00:00:00.000Z', setBy: 'ann' }));
  const services = fakeServices({ secrets: async () => ({ secrets }), envNames: async () => ['MAIL_HOST', 'TITLE'] });
  const list = async (...flags: string[]): Promise<string> => {
    const { ctx } = fakeWorld(fakeSession({}, { services }));
    const write = vi.spyOn(ctx.stdout, 'write');
    await runCli(['secrets', 'list', 'shop', ...flags], ctx);
    return write.mock.calls.join('');
  };
  expect(await list()).toContain(conflict);
  expect(JSON.parse(await list('--json')).secrets).toEqual([{ ...secrets[0], hidesEnv: true }, secrets[1]]);
});
