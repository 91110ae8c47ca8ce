import { expect, it } from 'vitest';
import { isAroundProgram } from './unit-program.ts';

const own = '/usr/lib/claudecluster';
const asKernel = (command: string): string => `${command.replaceAll(' ', '\0')}\0`;

it.each([
  [[]],
  [[`/bin/sh ${own}/service-event starting shop/worker.1`, 'id -u ccs-shop']],
  [['/usr/lib/systemd/systemd-executor --deserialize 30']],
  [['(e-launch)']],
  [['(service-launch)']],
  [[`/bin/sh ${own}/service-launch shop`]],
  [[`${own}/node --v8-pool-size=1 ${own}/service-launch.js shop`]],
  [['(ce-event)']],
  [['systemctl list-jobs', `/bin/sh ${own}/service-event ended shop`]],
])('a unit with the processes %j does not run its program', (commands) => {
  expect(isAroundProgram(commands.map(asKernel))).toBe(true);
});

it.each([
  [['node worker.js', '/bin/cat']],
  [['node service-launch.js', '(sd-pam)']],
  [[`${own}/node ${own}/service-files.js`]],
  [['node worker.js', `/bin/sh ${own}/service-stop shop`]],
  [['']],
])('a unit with the processes %j runs its program', (commands) => {
  expect(isAroundProgram(commands.map(asKernel))).toBe(false);
});
