/**
 * Reads the configuration file of a node or a client. Required values are checked strictly. Unknown keys only cause a
 * warning, because after a rollback the older release must start with the newer one's configuration (P11).
 */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { z } from 'zod';
import { isPem } from '../api/pem-files.ts';
import { addressPattern, nodeIdPattern } from '../base/address.ts';
import { inlineConfig, readInlineConfig } from '../base/inline-config.ts';
import { decodeText, findPasteArtifact } from '../base/user-text.ts';
import { lineOf, parseSettings } from '../base/yaml-file.ts';
import { ClusterError } from '../errors.ts';
import { dropUnknownKeys } from './unknown-keys.ts';

export const hostPort = z.string().regex(addressPattern, 'host:port');
export const nodeId = z.string().regex(nodeIdPattern, 'lower-case letters, digits and dashes, as a host name label');

export const tlsSchema = z.strictObject({
  /** PEM files; relative paths are relative to the configuration file. */
  ca: z.string(),
  cert: z.string(),
  key: z.string(),
});

export interface Settings {
  value: object;
  text: string;
}

/** Other tools take their manifest with --config. Throws ClusterError 'config' if `text` is that of a service. */
export function refuseManifest(text: string, file: string): void {
  if (!/^(run|unit):/m.test(text) || /^tls:/m.test(text)) return;
  throw new ClusterError('config', `${file} is the manifest of a service, not the configuration of a cluster`, {
    wanted: 'in --config or CLAUDECLUSTER_CONFIG, the file with the addresses of the cluster and your certificate',
    next: '`deploy` finds claudecluster.yaml in the directory that it deploys; for another one, pass --manifest FILE',
  });
}

export function readSettings(file: string): Settings {
  let bytes: Buffer;
  try {
    bytes = file === inlineConfig ? readInlineConfig() : readFileSync(file);
  } catch (cause) {
    throw new ClusterError(
      'config',
      `cannot read ${file}`,
      { seen: (cause as Error).message, next: 'pass --config FILE or set CLAUDECLUSTER_CONFIG' },
      cause,
    );
  }
  const text = decodeText(bytes);
  refuseManifest(text, file);
  return { value: parseSettings(text, file), text };
}

/**
 * Validates the settings. Unknown keys are dropped, each with a warning. Throws ClusterError 'config'.
 * @param repair may replace values before the validation, and returns its warnings
 */
export function checkSettings<T>(
  schema: z.ZodType<T>,
  { value, text }: Settings,
  file: string,
  repair: (known: unknown) => string[] = () => [],
): { config: T; warnings: string[] } {
  const { known, warnings } = dropUnknownKeys(schema, value);
  warnings.push(...repair(known));
  const odd = findPasteArtifact(text);
  // An invisible character in pasted text can hide a setting or change its value.
  if (odd !== null && (warnings.length > 0 || JSON.stringify(value).includes('\ufffd'))) warnings.push(odd);
  const parsed = schema.safeParse(known);
  if (parsed.success) return { config: parsed.data, warnings: warnings.map((text) => `${file}: ${text}`) };
  const issue = parsed.error.issues[0];
  const where = issue?.path.join('.') || '(top)';
  // A missing key may be present under a mistyped name.
  const causes = [...new Set([lineOf(text, issue?.path ?? []), ...warnings, odd ?? ''])].filter(Boolean);
  const seen = causes.length === 0 ? {} : { seen: causes.join('; ') };
  throw new ClusterError('config', `${file}: ${where}: ${issue?.message ?? 'invalid value'}`, {
    ...seen,
    next: 'see docs/operating/reference.md, "Configuration"',
  });
}

export function absoluteTls<T extends { ca: string; cert: string; key: string }>(paths: T, dir: string): T {
  const at = (given: string): string => absolutePem(given, dir);
  return { ...paths, ca: at(paths.ca), cert: at(paths.cert), key: at(paths.key) };
}

/** A client's file may contain the certificates inline, so that its owner needs only one file. */
export const absolutePem = (given: string, dir: string): string => (isPem(given) ? given : resolve(dir, given));
