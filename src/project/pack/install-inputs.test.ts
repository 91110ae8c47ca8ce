import { expect, it } from 'vitest';
import { matchInstallInputs } from './install-inputs.ts';
import { packageManagers } from './package-managers.ts';

it('install sees the files of package managers in every directory, and no code', () => {
  const inputs = [
    ...packageManagers.flatMap(({ lockFiles }) => lockFiles),
    ...['packages/ui/package.json', '.npmrc', '.pnpmfile.cjs', 'patches/@a+b+1.0.0.patch', '.yarn/plugins/@a/b.cjs'],
    ...['prisma/schema.prisma', 'dev-requirements.txt', 'requirements/a/base.txt', 'api/uv.lock', '.bundle/config'],
  ];
  const others = ['a.js', 'my-package.json', 'package_json', 'package.json/a', 'src/patches/a.ts', 'version.json'];
  expect([...inputs, ...others].filter(matchInstallInputs([]))).toEqual(inputs);
});

it('installFiles adds files and whole directories, relative to the package', () => {
  const inputs = ['apps/web/vendor/a/b.tgz', 'apps/web/setup.sh', 'tools/a.js'];
  const others = ['vendor/a', 'apps/web/vendors/a', 'apps/web/setup.sh.old'];
  const isInput = matchInstallInputs(['vendor', 'setup.sh', '../../tools'], 'apps/web');
  expect([...inputs, ...others].filter(isInput)).toEqual(inputs);
});
