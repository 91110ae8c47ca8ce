/**
 * A client's configuration inside the variable CLAUDECLUSTER_CONFIG, for CI systems that pass secrets as variables. Its
 * key is never written to a file or passed as an argument.
 */

/** Stands for that configuration wherever the path of a file is expected. */
export const inlineConfig = 'env:CLAUDECLUSTER_CONFIG';

/** A damaged configuration must count too, because an error about a missing file would print it. */
const isConfig = (text: string): boolean => /-----(BEGIN|END) |^addresses:\s/.test(text);

/** Returns the configuration in a value that is YAML or its base64. Returns null for a path. */
export function inlineConfigText(value: string): string | null {
  return [value, Buffer.from(value, 'base64').toString('utf8')].find(isConfig) ?? null;
}

/** Throws an Error if the variable holds no configuration. */
export function readInlineConfig(env: NodeJS.ProcessEnv = process.env): Buffer {
  const text = inlineConfigText(env.CLAUDECLUSTER_CONFIG ?? '');
  if (text === null) throw new Error('the variable holds no configuration');
  return Buffer.from(text);
}
