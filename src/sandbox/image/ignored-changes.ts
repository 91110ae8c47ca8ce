/**
 * Lets `chown` and a change of user succeed without effect. An image's namespace has one user, who owns every file of the
 * image, so Linux would refuse them. The same goes for a `chmod` with set-id bits, which the unit refuses. The filter
 * only skips calls, and so cannot give a process any right.
 */
import { assembleFilter, type Rule } from './seccomp.ts';

/** arm64 lacks the oldest calls. */
export const changingCalls: Record<string, { x64: number; arm64?: number }> = {
  chown: { x64: 92 },
  lchown: { x64: 94 },
  fchown: { x64: 93, arm64: 55 },
  fchownat: { x64: 260, arm64: 54 },
  setuid: { x64: 105, arm64: 146 },
  setreuid: { x64: 113, arm64: 145 },
  setresuid: { x64: 117, arm64: 147 },
  setgid: { x64: 106, arm64: 144 },
  setregid: { x64: 114, arm64: 143 },
  setresgid: { x64: 119, arm64: 149 },
  setgroups: { x64: 116, arm64: 159 },
  // Servers keep a few of root's capabilities for their other user.
  capset: { x64: 126, arm64: 91 },
  semctl: { x64: 66, arm64: 191 },
  shmctl: { x64: 31, arm64: 195 },
  chmod: { x64: 90 },
  fchmod: { x64: 91, arm64: 52 },
  fchmodat: { x64: 268, arm64: 53 },
};

/** These calls change an owner only with the command IPC_SET, which Apache uses for its locks. */
const ipcSet = 1;
/** Start scripts and s6 share a directory with a group in this way. */
const setIdBits = 0o6000;
const conditions: Record<string, Rule['when']> = {
  semctl: [['third', 'equals', ipcSet]],
  shmctl: [['second', 'equals', ipcSet]],
  chmod: [['second', 'hasAnyBit', setIdBits]],
  fchmod: [['second', 'hasAnyBit', setIdBits]],
  fchmodat: [['third', 'hasAnyBit', setIdBits]],
};

/** Returns the seccomp filter in hexadecimal. */
export function ignoredChangesFilter(): string {
  const rules = Object.entries(changingCalls).flatMap(([name, numbers]): Rule[] => {
    const call = process.arch === 'arm64' ? numbers.arm64 : numbers.x64;
    return call === undefined ? [] : [{ when: [['call', 'equals', call], ...(conditions[name] ?? [])], errno: 0 }];
  });
  return assembleFilter(rules);
}
