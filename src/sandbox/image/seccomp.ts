/** Assembles the seccomp filters that the entering program installs (program.ts). */

const systems: Partial<Record<string, Record<'arch' | 'setsockopt' | 'unshare' | 'clone' | 'setns', number>>> = {
  x64: { arch: 0xc000003e, setsockopt: 54, unshare: 272, clone: 56, setns: 308 },
  arm64: { arch: 0xc00000b7, setsockopt: 208, unshare: 97, clone: 220, setns: 268 },
};
/** This machine's architecture and system calls. Undefined where images do not run. */
export const system = systems[process.arch];
const clone3 = 435;

const codes = { load: 0x20, equals: 0x15, hasAnyBit: 0x45, finish: 0x06 };
/** In struct seccomp_data. Of an argument, that is its lower half. */
const offsets = { call: 0, arch: 4, first: 16, second: 24, third: 32 };
const results = { errno: 0x00050000, allow: 0x7fff0000 };

/** A call for which all conditions hold is not made, and returns `errno`. With 0 it succeeds. */
export interface Rule {
  when: [field: keyof typeof offsets, test: 'equals' | 'hasAnyBit', value: number][];
  errno: number;
}

function instruction(code: number, value: number, skipUnlessTrue = 0): Buffer {
  const bytes = Buffer.from([code, 0, 0, skipUnlessTrue, 0, 0, 0, 0]);
  bytes.writeUInt32LE(value, 4);
  return bytes;
}

/** Returns the filter in hexadecimal. It allows every other call. A unit refuses those of other architectures itself. */
export function assembleFilter(rules: Rule[]): string {
  const instructions = rules.flatMap(({ when, errno }) => {
    const conditions: Rule['when'] = [['arch', 'equals', system?.arch ?? 0], ...when];
    // A condition that fails jumps to the next rule.
    const tests = conditions.flatMap(([field, test, value], at) => [
      instruction(codes.load, offsets[field]),
      instruction(codes[test], value, 2 * (conditions.length - at) - 1),
    ]);
    return [...tests, instruction(codes.finish, results.errno + errno)];
  });
  return Buffer.concat([...instructions, instruction(codes.finish, results.allow)]).toString('hex');
}

/** The flags CLONE_NEW* of mount, cgroup, UTS, IPC, user, PID and network namespaces. */
const newNamespaces = 0x7e020000;
const [EPERM, ENOSYS] = [1, 38];

/** Returns a filter with the effect of `RestrictNamespaces=yes`. */
export function namespaceFilter(): string {
  const { unshare = 0, clone = 0, setns = 0 } = system ?? {};
  const creates = (call: number): Rule['when'] => [
    ['call', 'equals', call],
    ['first', 'hasAnyBit', newNamespaces],
  ];
  return assembleFilter([
    { when: creates(unshare), errno: EPERM },
    { when: creates(clone), errno: EPERM },
    { when: [['call', 'equals', setns]], errno: EPERM },
    // A filter cannot read its flags. After this error, libc uses `clone`.
    { when: [['call', 'equals', clone3]], errno: ENOSYS },
  ]);
}
