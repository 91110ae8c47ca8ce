/** The file of a fixture: a tar archive of a machine's /var/tmp, compressed with Zstandard. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import type { Release } from '../support/build.ts';

export const fixtureFile = ({ name }: Release): string => join(import.meta.dirname, '../fixtures', `${name}.tar.zst`);

const tarOptions = ['--numeric-owner', '--sparse', '--format=gnu', '--warning=no-file-ignored'];

export function writeArchive(file: string, dir: string, names: string[]): void {
  const tar = execFileSync('tar', [...tarOptions, '--sort=name', '-C', dir, '-c', ...names], { maxBuffer: 2 ** 30 });
  // The databases of a PostgreSQL are nearly equal, and only a large window finds that.
  const params = { [constants.ZSTD_c_compressionLevel]: 22, [constants.ZSTD_c_enableLongDistanceMatching]: 1 };
  writeFileSync(file, zstdCompressSync(tar, { params }));
}

const tarOf = (file: string): Buffer => zstdDecompressSync(readFileSync(file));

export function extractArchive(file: string, dir: string): void {
  execFileSync('tar', ['--numeric-owner', '--warning=no-timestamp', '-C', dir, '-xp'], { input: tarOf(file) });
}

export const readMember = (file: string, name: string): string =>
  execFileSync('tar', ['-xO', name], { input: tarOf(file), encoding: 'utf8' });
