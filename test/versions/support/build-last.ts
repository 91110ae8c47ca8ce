/** Global setup: builds the last release, and fails the run if it cannot be built. */
import { buildOf } from './build.ts';
import { lastRelease } from './select-releases.ts';

export default async function setUp(): Promise<void> {
  const release = lastRelease();
  const { version } = await buildOf(release);
  process.stdout.write(`${release.name} is ${version.buildHash.slice(0, 12)}\n`);
}
