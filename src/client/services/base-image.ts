/** Asks a builder on this machine for the settings of an image that it already has. It pulls nothing. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import type { BaseImage } from '../../project/image/dockerfile.ts';
import { parseReference } from '../../services/image-reference.ts';
import { ask, findBuilder } from './builder.ts';

const keys = z
  .record(z.string(), z.unknown())
  .nullish()
  .transform((set) => Object.keys(set ?? {}));
const config = z.object({ ExposedPorts: keys, Volumes: keys, WorkingDir: z.string().nullish() });
const ofDocker = z.tuple([z.object({ Config: config })]).transform(([image]) => image.Config);
const ofBuildah = z.object({ OCIv1: z.object({ config }) }).transform((image) => image.OCIv1.config);

/** Returns undefined if no builder has the image. Never rejects. */
export async function inspectBase(image: string, env: NodeJS.ProcessEnv): Promise<BaseImage | undefined> {
  if (parseReference(image) === null) return undefined;
  try {
    const builder = await findBuilder(env);
    const command = builder.program === 'buildah' ? ['inspect', '--type', 'image'] : ['image', 'inspect'];
    const found = parseOrNull(await ask(builder, ...command, image), z.union([ofDocker, ofBuildah]));
    if (found === null) return undefined;
    return { exposed: found.ExposedPorts, volumes: found.Volumes, workdir: found.WorkingDir || '/' };
  } catch {
    return undefined;
  }
}
