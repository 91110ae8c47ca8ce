import { expect, it } from 'vitest';
import { createBuildLog } from './build-log.ts';

it('the lines of a build are the same however its output is cut, and have no control characters', () => {
  const output = Buffer.from('\u001b[31mré\u001b[0m\r\n10%\r100%\r\n\n\ta\u0007\u001b]0;title\u0007b\u202e\nlast');
  for (const size of [1, 2, 5, output.length]) {
    const log = createBuildLog();
    const lines: string[] = [];
    for (let at = 0; at < output.length; at += size) lines.push(...log.add(output.subarray(at, at + size)));
    expect([...lines, ...log.end()]).toEqual(['ré', '100%', '', '    a b', 'last']);
  }
});

it('an endless line and endless output take bounded memory', () => {
  const log = createBuildLog();
  for (let count = 0; count < 100; count++) log.add(Buffer.alloc(65_536, 'x'));
  expect(log.add(Buffer.from('\n'))).toEqual([`${'x'.repeat(2_000)}…`]);
  log.add(Buffer.from(`${`${'y'.repeat(999)}\n\n`.repeat(50)}`));
  expect(log.last()).toEqual(Array(20).fill(`${'y'.repeat(400)}…`));
});

it('a complaint before an error in the code explains no failure', () => {
  const log = createBuildLog();
  const missing = "a.ts(1,1): error TS2307: Cannot find module './generated'";
  log.add(Buffer.from(`.env not found\n${missing}\nb.ts(2,1): error TS2322: wrong type\n`));
  expect(log.complaints()).toEqual([missing]);
});
