/** Names the variables that a Dockerfile asks for with ARG, and that only the running service gets. */

import { namesText } from '../manifest/field-types.ts';
import { argumentsOf } from './dockerfile.ts';

interface BuildInput {
  /** The text of the Dockerfile. */
  dockerfile: string;
  target: string | undefined;
  args: Record<string, string>;
  env: Record<string, string>;
  /** Returns the names of the service's secrets, and of those that it still needs. */
  listSecrets(): Promise<string[]>;
}

export async function notesOnBuildArguments(input: BuildInput): Promise<string[]> {
  const { dockerfile, target, args, env, listSecrets } = input;
  const unset = [...argumentsOf(dockerfile, target)].filter(([name]) => !Object.hasOwn(args, name));
  if (unset.length === 0) return [];
  const secretNames = await listSecrets();
  const secrets = unset.map(([name]) => name).filter((name) => secretNames.includes(name));
  const plain = unset
    .filter(([name, fallback]) => Object.hasOwn(env, name) && env[name] !== fallback && !secrets.includes(name))
    .map(([name]) => name);
  const notes: string[] = [];
  if (plain.length > 0)
    notes.push(
      `The Dockerfile has ARG ${namesText(plain)}, but the build does not get \`env\`. If the build needs a value, repeat it in \`image.args\`.`,
    );
  // A build argument would stay in the manifest, and in the history of the image.
  if (secrets.length > 0)
    notes.push(
      `The Dockerfile has ARG ${namesText(secrets)}, but the build does not get secrets. If the build needs one, run the builder yourself with its --secret option, and deploy the archive.`,
    );
  return notes;
}
