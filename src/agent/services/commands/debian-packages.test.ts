import { expect, it } from 'vitest';
import { findMissingPackages, missingPackages } from './debian-packages.ts';

const stanza = (name: string, status: string, architecture: string, more = ''): string =>
  `Package: ${name}\nStatus: ${status}\nArchitecture: ${architecture}\n${more}Description: text\n Package: quoted\n .\n`;

const status = [
  stanza('dpkg', 'install ok installed', 'amd64'),
  stanza('fonts-dejavu', 'hold ok installed', 'all'),
  stanza('man-db', 'install ok triggers-pending', 'amd64'),
  stanza('libvips42t64', 'install ok installed', 'amd64', 'Provides: libvips42 (= 8.16.1-1+b1)\n'),
  stanza('mawk', 'install ok installed', 'amd64', 'Provides: awk, libstdc++-awk:any (= 1:2)\n'),
  stanza('exim4', 'deinstall ok config-files', 'amd64', 'Provides: mail-transport-agent\n'),
  stanza('ffmpeg', 'install reinstreq half-installed', 'amd64'),
  stanza('imagemagick', 'install ok unpacked', 'amd64'),
  stanza('libpq5', 'install ok installed', 'i386'),
].join('\n');

it.each(['dpkg', 'fonts-dejavu', 'man-db', 'libvips42t64', 'libvips42', 'awk', 'libstdc++-awk'])(
  'the Debian package %s counts as installed',
  (name) => expect(missingPackages([name], status)).toEqual([]),
);

it.each(['exim4', 'mail-transport-agent', 'ffmpeg', 'imagemagick', 'libpq5', 'quoted', 'libvips', 'constructor'])(
  'the Debian package %s counts as missing',
  (name) => expect(missingPackages(['dpkg', name], status)).toEqual([name]),
);

it('a system without dpkg lacks no package', async () => {
  expect(await findMissingPackages(['libvips42'], '/nonexistent/status')).toEqual([]);
});
