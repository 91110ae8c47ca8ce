import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { assignmentFile } from '../services/assignment.ts';
import { memberVariables } from '../services/environment.ts';
import { createQuorumRunner, parseStatus } from './quorum-command.ts';

const root = tempDir('quorum-command');
const release = 'a'.repeat(64);
const good = '{"leader": true, "caughtUp": true}';
const members = [
  { nodeId: 'host1', host: '10.0.0.1' },
  { nodeId: 'host2', host: 'fd77::2' },
];

function setUp(limitMs = 20_000) {
  const base = mkdtempSync(join(root, 'n'));
  mkdirSync(dirname(assignmentFile(base)));
  const node = { nodeId: 'host1', role: 'voter', labels: {} };
  writeFileSync(assignmentFile(base), JSON.stringify({ epoch: 1, sequence: 1, node, singletons: [], members }));
  const logged: string[] = [];
  const runner = createQuorumRunner(base, (lines) => logged.push(...lines), { status: limitMs, stepDown: limitMs });
  const secrets = { TOKEN: 'hunter2-hunter2' };
  const launch = (argv: string[]) => {
    const spec = { v: 2, quorum: { status: argv, stepDown: argv } } as ServiceSpec;
    return { cwd: base, spec, secrets, env: { PATH: '/usr/bin:/bin', ...secrets } };
  };
  const script = (text: string): string[] => {
    writeFileSync(join(base, 'command'), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    return ['./command'];
  };
  const run = (argv: string[]) => runner(launch(argv), { command: 'status', release });
  const stepDown = (text: string, to: string) => runner(launch(script(text)), { command: 'stepDown', release, to });
  return { base, logged, run, status: (text: string) => run(script(text)), stepDown };
}

describe('the text that `status` prints', () => {
  it.each([
    [`\n${good}\n`, { leader: true, caughtUp: true }],
    [
      '{"leader":false,"caughtUp":true,"mayStop":false,"lag":3}',
      { leader: false, caughtUp: true, mayStop: false, lag: 3 },
    ],
    ['{"leader":false,"caughtUp":false,"lag":null}', { leader: false, caughtUp: false }],
    ['{"leader":false,"caughtUp":true,"lag":-2}', { leader: false, caughtUp: true, lag: 0 }],
  ])('%j is an answer', (text, status) => expect(parseStatus(text)).toEqual(status));

  it.each([
    ['', 'printed nothing'],
    ['private\u0000\u001b[2J', 'exactly one JSON object'],
    [`${good}\n${good}`, 'exactly one JSON object'],
    [`[${good}]`, 'exactly one JSON object'],
    ['null', 'exactly one JSON object'],
    ['{"leader":true}', '"caughtUp" must be'],
    ['{"leader":"private","caughtUp":true}', '"leader" must be'],
    ['{"leader":true,"caughtUp":true,"mayStop":"false"}', '"mayStop" must be'],
    ['{"leader":true,"caughtUp":true,"private":false}', 'a field other than'],
    ['{"leader":true,"caughtUp":true,"lag":1e999}', '"lag" must be'],
  ])('%j is no answer, and the reason does not quote it', (text, problem) => {
    expect(parseStatus(text)).toEqual(expect.stringContaining(problem));
    expect(parseStatus(text)).not.toContain('private');
  });
});

describe('the `status` command', () => {
  it('may print anything to standard error, also through /dev/stderr', async () => {
    const result = await setUp().status(`echo warning >/dev/stderr; echo '${good}' >/dev/stdout`);
    expect(result).toEqual({ status: { leader: true, caughtUp: true }, problem: '', output: [good, 'warning'] });
  });

  it('gives no answer if it fails after it has printed one', async () => {
    expect(await setUp().status(`echo '${good}'; exit 3`)).toMatchObject({ status: null, problem: 'exit code 3' });
  });

  it('says why it cannot be run', async () => {
    expect((await setUp().run(['bin/missing'])).problem).toMatch(/^cannot be run: not found/);
  });

  it('is killed when it hangs, with the children that have left its process group', async () => {
    const { base, status } = setUp(1_500);
    const child = `setsid sh -c 'echo $$ >pid; exec sleep 60' >/dev/null 2>&1`;
    const result = await status(`trap '' TERM; echo '${good}'; ${child}`);
    expect(result).toMatchObject({ status: null, problem: 'no result within 1.5s' });
    const stat = `/proc/${readFileSync(join(base, 'pid'), 'utf8').trim()}/stat`;
    expect(existsSync(stat) ? readFileSync(stat, 'utf8') : ') Z').toContain(') Z');
  });

  it.each(['', '>&2'])('is killed when it floods its output (yes %s)', async (redirect) => {
    const { status, problem, output } = await setUp().status(`exec yes ${'x'.repeat(900)} ${redirect}`);
    expect([status, problem]).toEqual([null, 'it printed more than 64 KiB']);
    expect(output.join('').length).toBeLessThanOrEqual(10_000);
  });

  it('has its secrets masked, and logs only the first failure of an outage', async () => {
    const { status, logged } = setUp();
    const failing = 'echo "denied: $TOKEN" >&2; exit 1';
    expect((await status(failing)).output).toEqual(['denied: ***']);
    await status(failing);
    expect(logged).toEqual(['status: denied: ***', 'status failed: exit code 1']);
    await status(`echo '${good}'`);
    await status(failing);
    expect(logged).toHaveLength(4);
  });
});

describe('the `stepDown` command', () => {
  it('gets the successor as its last argument and in variables', async () => {
    const { stepDown, logged } = setUp();
    const { problem } = await stepDown('echo "$1 $CLAUDECLUSTER_SUCCESSOR $CLAUDECLUSTER_SUCCESSOR_ADDRESS"', 'host2');
    expect([problem, logged]).toEqual(['', ['stepDown: host2 host2 fd77::2', 'stepDown succeeded']]);
  });

  it('does not run for a successor that is no member', async () => {
    const { stepDown, base } = setUp();
    expect((await stepDown('touch ran', '--force')).problem).toContain('does not know the successor');
    expect(existsSync(join(base, 'ran'))).toBe(false);
  });
});

it('the members come from the disk, and a damaged list does not prevent a start', () => {
  const { base } = setUp();
  expect(memberVariables(base)).toEqual({ CLAUDECLUSTER_MEMBERS: 'host1=10.0.0.1,host2=fd77::2' });
  writeFileSync(assignmentFile(base), '{"epoch": 1, "memb');
  expect(memberVariables(base)).toEqual({});
});
