/** Runs the commands of docs/tutorial.md on a laptop against a bare server, and expects the output that it shows. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { missingLines, readDocument } from '../support/manual.ts';
import { patience } from '../support/patience.ts';
import { openTerminal } from '../support/terminal.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';

/** The hosts reach no public CA, so the test takes the name that the page offers to readers without a domain. */
const domain = 'hello.test';
const commandMs = 300_000 * patience;

/** An `sh` block, and the lines of the `text` block that follows it. */
interface Step {
  script: string;
  shown: string[];
}

it('the tutorial leads from a bare server to a rollback', { timeout: 900_000 * patience }, async () => {
  const steps = readSteps();
  expect(steps.map(({ script }) => script).join('')).toMatch(/ setup .* deploy .*exits with 4.* rollback /s);
  const { fleet, laptop } = await startWithLaptop(1);
  onTestFinished(() => fleet.stop(), commandMs);
  const [{ address }] = fleet.hosts as [Host];
  writeFileSync(join(laptop.home, '.ssh/config'), `Host my-server\n  HostName ${address}\n`);
  writeFileSync(join(laptop.home, '.curlrc'), `insecure\nconnect-to = "::${address}:"\n`);
  await laptop.own();

  let cwd = '.';
  for (const step of steps) {
    const { code, printed } = await runStep(laptop, step, cwd);
    process.stdout.write(`${step.script}${printed}\n`);
    expect(code, printed).toBe(Number(/# exits with (\d)/.exec(step.script)?.[1] ?? 0));
    expect.soft(missingLines(step.shown, printed), printed).toEqual([]);
    // `missingLines` masks numbers, but the version that answers a visitor is the point of the tutorial.
    if (step.script.includes('curl ')) expect.soft(printed.trim().split('\n').at(-1)).toBe(step.shown.at(-1));
    cwd = /\bcd (\S+)/.exec(step.script)?.[1] ?? cwd;
  }
});

function readSteps(): Step[] {
  const page = readDocument('docs/tutorial.md').replaceAll('hello.example.com', domain);
  return [...page.matchAll(/^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?/gms)].map(([, script = '', output = '']) => ({
    script,
    shown: output.split('\n').filter((line) => !['', '…'].includes(line)),
  }));
}

/** A step with questions runs on a terminal, and gets the answers that the page shows. */
async function runStep(laptop: Laptop, step: Step, cwd: string): Promise<{ code: number | null; printed: string }> {
  const argv = ['sh', '-ec', `exec 2>&1\n${step.script}`];
  const questions = step.shown.flatMap((line) => /^(.* \[y\/N\]) y$/.exec(line)?.[1] ?? []);
  if (questions.length === 0) {
    const { code, stdout } = await laptop.run(argv, { cwd, timeoutMs: commandMs });
    return { code, printed: stdout };
  }
  const terminal = openTerminal(laptop.command(argv, { cwd }));
  for (const question of questions) {
    await Promise.race([terminal.waitFor(question, commandMs), terminal.exited]);
    expect(terminal.text()).toContain(question);
    terminal.type('y\r');
  }
  return { code: await terminal.exited, printed: terminal.text() };
}
