import { expect, it } from 'vitest';
import { adviseOnBuild } from './build-dockerfile.ts';

it.each([
  'Error: building at STEP "ECHO ": Build error: Unknown instruction: "ECHO"',
  'Error: building at STEP "COPY --link a /a": COPY only supports the --chmod=<permissions> --chown=<uid:gid> flags',
  'Error: building at STEP "HEALTHCHECK --start-interval=5s CMD true": flag provided but not defined: -start-interval',
  'resolving mountpoints for container "1d25": invalid container path "package.json", must be an absolute path',
])("a build that fails on BuildKit's syntax is told that its builder may be too old: %s", (output) => {
  expect(adviseOnBuild(output, 'buildah', process.arch)).toContain('this buildah is too old for');
  expect(adviseOnBuild(output, 'docker', process.arch)).toContain('correct the error');
});

it('a build for another architecture is told about an emulator only if a program could not run', () => {
  expect(adviseOnBuild('exec /bin/sh: exec format error', 'docker', 'another')).toContain('qemu-user-static');
  expect(adviseOnBuild('npm error code E404', 'buildah', 'another')).toContain('correct the error');
});
