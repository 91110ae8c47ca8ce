import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Build, makeBuild, stamp } from '../test/support/builds.ts';

/** Creates a build with random files in `payload/`, which a transfer can neither reuse nor compress. */
export async function buildWithPayload(dir: string, size: { files: number; fileBytes: number }): Promise<Build> {
  await makeBuild({ to: dir, note: 'with a large payload' });
  const payload = join(dir, 'payload');
  mkdirSync(payload);
  for (let n = 0; n < size.files; n += 1) writeFileSync(join(payload, `part-${n}`), randomBytes(size.fileBytes));
  return { dir, version: await stamp(dir) };
}
