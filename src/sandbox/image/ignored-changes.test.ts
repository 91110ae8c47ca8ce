import { existsSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { changingCalls } from './ignored-changes.ts';

/** Debian's linux-libc-dev has the headers of all architectures. arm64 uses the generic table. */
const headers = { x64: '/usr/include/x86_64-linux-gnu/asm/unistd_64.h', arm64: '/usr/include/asm-generic/unistd.h' };

const hasHeaders = Object.values(headers).every(existsSync);

it.runIf(hasHeaders).each(['x64', 'arm64'] as const)("the calls of %s have the kernel's numbers", (arch) => {
  const header = readFileSync(headers[arch], 'utf8');
  for (const [name, numbers] of Object.entries(changingCalls)) {
    const defined = new RegExp(`^#define __NR_${name} (\\d+)$`, 'm').exec(header)?.[1];
    expect(numbers[arch]?.toString(), name).toBe(defined);
  }
});
