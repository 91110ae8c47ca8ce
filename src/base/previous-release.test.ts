import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { isUnsupportedVersion, previousRelease } from './previous-release.ts';

const readJson = (path: string) => JSON.parse(readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8'));

it('package.json requires the previous release of every node and package', () => {
  const { version, protocol, contract } = previousRelease;
  expect(readJson('package.json').claudecluster).toMatchObject({
    host: contract,
    protocol: { min: protocol },
    needs: { protocol, from: `>=${version}`, through: version },
  });
});

it('the previous release is the last one that was released', () => {
  expect(readJson('test/versions/releases.json').at(-1).name).toBe(
    `${previousRelease.version}-${previousRelease.commit}`,
  );
});

it.each(['0.1.0', '0.8.0', '0.8.12', '0.8.0-rc.1', '0.8.0+local'])('version %s is unsupported', (version) => {
  expect(isUnsupportedVersion(version)).toBe(true);
});

it.each(['0.9.0', '0.9.0+local', '0.9.1', '0.10.0', '1.0.0', '', 'unknown'])(
  'version "%s" is not refused',
  (version) => {
    expect(isUnsupportedVersion(version)).toBe(false);
  },
);
