/** Global setup: builds the selected earlier releases in sequence, and fails the run if one cannot be built. */
import type { TestProject } from 'vitest/node';
import { buildOf } from './build.ts';
import { chosenReleases } from './select-releases.ts';

export default async function setUp({ vite }: TestProject): Promise<void> {
  for (const release of chosenReleases({ ...process.env, MODE: vite.config.mode })) {
    const { version } = await buildOf(release);
    process.stdout.write(`${release.name} is ${version.buildHash.slice(0, 12)}\n`);
  }
}
