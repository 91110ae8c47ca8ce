import { expect, it } from 'vitest';
import { ownGroup } from './control-groups.js';

const hybrid = [
  '4:memory:/jobs/a:1\n3:cpuset:/other\n1:cpu,cpuacct:/jobs/b\n0::/\n',
  `30 25 0:26 / /sys/fs/cgroup/cpuset rw - cgroup cgroup rw,cpuset
31 25 0:27 /jobs /sys/fs/cgroup/cpu,cpuacct rw shared:9 - cgroup cgroup rw,cpu,cpuacct
32 25 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
33 25 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n`,
];
const unified = ['0::/user.slice/ci.scope\n', '33 25 0:29 / /sys/fs/cgroup rw - cgroup2 none rw,nsdelegate\n'];

it.each([
  ['memory', '/sys/fs/cgroup/memory/jobs/a:1', hybrid],
  ['cpu', '/sys/fs/cgroup/cpu,cpuacct/b', hybrid],
  ['', '/sys/fs/cgroup/unified', hybrid],
  ['', '/sys/fs/cgroup/user.slice/ci.scope', unified],
  ['memory', undefined, unified],
])("the caller's control group for '%s' is %s", (controller, dir, [groups, mounts]) => {
  expect(ownGroup(controller, groups, mounts)).toBe(dir);
});
