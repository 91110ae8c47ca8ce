import { expect, it } from 'vitest';
import { requireUpdateCommand } from '../../agent/node/task-rights.ts';

const hash = 'a'.repeat(64);
const refusal = expect.objectContaining({ code: 'denied' });

it.each([
  `stage ${hash} --from 10.0.0.1:7420 --json`,
  `stage ${hash} --from 10.0.0.1:7420 --timeout 600000ms --json`,
  `rehearse ${hash} --json`,
  `activate ${hash} --update u-1 --epoch 3 --trial 120000ms --health-timeout 60000ms --boots 3 --json --accept-downtime`,
  'commit --update u-1 --epoch 3 --incarnation 1f --json',
  'rollback --update u-1 --epoch 3 --why start:--config --json',
  'verify --json',
  'status --json',
])('a leader may run the node commands of an update: %s', (words) => {
  expect(() => requireUpdateCommand({ argv: ['claudecluster', 'node', ...words.split(' ')] })).not.toThrow();
});

it.each([
  ['another program', ['id']],
  ['another claudecluster command', ['claudecluster', 'leave']],
  ['a node command for operators', ['claudecluster', 'node', 'release-hold', 'n1']],
  ['no verb', ['claudecluster', 'node']],
  ['another configuration', ['claudecluster', 'node', 'status', '--config', '/tmp/mine.yaml']],
  ['another configuration, in one word', ['claudecluster', 'node', 'status', '--config=/tmp/mine.yaml']],
  ['a name that every object has', ['claudecluster', 'node', 'status', 'constructor', 'toString']],
  ['an option without its value', ['claudecluster', 'node', 'commit', '--update']],
])('a leader may not run other tasks: %s', (_, argv) => {
  expect(() => requireUpdateCommand({ argv })).toThrow(refusal);
});

it.each([
  ['a variable, which may load code', { env: { NODE_OPTIONS: '--require=/tmp/x.js' } }],
  ['a directory of its choice', { cwd: '/tmp' }],
  ['input', { stdin: Buffer.from('x') }],
])('a leader may not run a node command with %s', (_, more) => {
  expect(() => requireUpdateCommand({ argv: ['claudecluster', 'node', 'status'], ...more })).toThrow(refusal);
});
