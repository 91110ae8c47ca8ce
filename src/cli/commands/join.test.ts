import { expect, it, vi } from 'vitest';
import { CliCommand } from '../register.ts';
import { fakeWorld } from '../testing/fakes.ts';
import { register } from './join.ts';

it.each([
  [['--rejoin'], true],
  [['--anew'], true],
  [[], undefined],
])('join %j sets the rejoin option to %s', async (flags, rejoin) => {
  const program = new CliCommand('claudecluster', { ctx: fakeWorld().ctx, exitCode: 0 }).exitOverride();
  register(program);
  // The real action would set this machine up as a node.
  const join = program.commands[0]?.action(vi.fn());
  await program.parseAsync(['join', 'n1', '--token-file', '-', ...flags], { from: 'user' });
  expect(join?.opts().rejoin).toBe(rejoin);
});
