import { expect, it } from 'vitest';
import { adviseOn } from './advice.ts';

it.each([
  [127, 'build: 1: npm: not found', '`runtime: node 24`'],
  [127, 'build: 1: python3: not found', '`packages: [python3-venv]` to the manifest, and run `claudecluster setup`'],
  [127, 'build: 2: pip: not found', '`.venv/bin/pip`'],
  [127, 'build: 1: ./make.sh: not found', '.gitignore'],
  [127, 'sh: 1: tsc: not found', "add tsc to the project's dependencies"],
  [1, 'was not created successfully because ensurepip is not\navailable.', '[python3-venv]'],
  [1, 'npm error gyp ERR! stack Error: not found: make', '[build-essential, python3]'],
  [1, 'sh: 1: prebuild: not found\nnpm error gyp ERR! find Python', '[build-essential, python3]'],
  [1, "error: command 'x86_64-linux-gnu-gcc' failed: No such file or directory", '[build-essential, python3-dev]'],
  [1, 'fatal error: vips/vips8.h: No such file or directory', 'that header'],
  [1, 'npm error syscall spawn git ENOENT', '[git]'],
  [1, 'error: externally-managed-environment', 'virtual environment'],
  [127, 'node: error while loading shared libraries: libatomic.so.1: cannot open shared object file', 'that library'],
  [1, 'npm error code EBADDEVENGINES', 'without npx'],
  [1, 'ERR_PNPM_OUTDATED_LOCKFILE Cannot install with "frozen-lockfile"', 'the lock file does not fit'],
  [128, 'fatal: not a git repository (or any of the parent directories): .git', '$CLAUDECLUSTER_COMMIT'],
  [127, 'build: 1: git: not found', '$CLAUDECLUSTER_COMMIT'],
  [128, 'fatal: not in a git directory', '`prepare`'],
  [127, 'build: 1: go: not found', '`packages: [golang-go]`'],
  [2, 'make: go: No such file or directory', '`packages: [golang-go]`'],
  [127, '/usr/bin/env: ‘ruby’: No such file or directory', '`packages: [ruby-bundler,'],
  [127, 'build: 1: /usr/bin/convert: not found', '`packages`'],
  [1, 'running "protoc": exec: "protoc": executable file not found in $PATH', '`packages`'],
  [1, 'go: download go1.99.0: dial tcp: lookup proxy.test: no such host', 'Go is too old'],
  [5, 'zeitwerk-2.7.1 requires ruby version >= 3.2, which is incompatible', "the host's Ruby"],
  [137, 'Killed', '`buildMemory`'],
  [134, 'FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory', '`buildMemory: 4096M`'],
  [
    134,
    'Mark-Compact 380.1 (390.5) -> 379.2 (391.0) MB\nJavaScript heap out of memory',
    '`export NODE_OPTIONS=--max-old-space-size=768`',
  ],
  [2, 'tar: a/b: Cannot open: Function not implemented', '`bsdtar`'],
  [
    2,
    'error: No interpreter found for Python 3.14 in managed installations or search path',
    '--python /usr/bin/python3',
  ],
  [1, 'Current Python version (3.11.2) is not allowed by the project (>=3.14).', '`requires-python`'],
  [2, 'error TS2322', 'fix the cause'],
])('a build that exits with %i after %j gets the advice %j', (exitCode, output, advice) => {
  expect(adviseOn({ exitCode, output: `${output}\n`, hasNode: false })).toContain(advice);
});
