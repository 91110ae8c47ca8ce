/** What a file for another platform, such as fly.toml, says about the project's image. */
import { statSync } from 'node:fs';
import { join, posix } from 'node:path';
import type { z } from 'zod';
import { orElse } from '../../../base/files.ts';
import { sumBy } from '../../../base/sum.ts';
import { namesText, visible } from '../../manifest/field-types.ts';
import { valueAt } from '../../manifest/toml.ts';
import type { Extra } from '../propose-extras.ts';

/** Paths start at the project's directory. */
export interface ImageBuild {
  dockerfile: string;
  context: string;
  target?: string | undefined;
}

export type Mount =
  | { kind: 'volume'; target: string }
  /** `source` is a path inside the project. */
  | { kind: 'project'; target: string; source: string }
  /** It is read-only, has no name, or comes from outside the project. */
  | { kind: 'other'; target: string };

/** A HEALTHCHECK, or a check that overrides it. */
export interface ImageCheck {
  /** How a note names it. */
  source: string;
  command:
    | { kind: 'inherited' | 'disabled' }
    | { kind: 'command'; argv: string[] }
    /** It has variables that only the file's user knows. `argv` has their names. */
    | { kind: 'template'; argv: string[] };
  /** As written, by Docker's options without their dashes, such as start-period. */
  timings: Record<string, string>;
}

/** The value of a variable. It may be a secret, so only propose-image-variables.ts decides whether to show it. */
export interface Value {
  text: string;
  /** The file itself has it, or a part comes from an environment file, or its user must supply a part. */
  origin: 'literal' | 'environment' | 'missing';
}

/** Another service beside the image. */
export interface Neighbour {
  /** The names at which the image reaches it. */
  hosts: string[];
  /** The field of the manifest that takes its place. */
  replacement: 'database' | 'redis' | undefined;
}

export interface Statement {
  file: string;
  build: ImageBuild | undefined;
  /** The list that it uses in place of .dockerignore. */
  ignoreFile?: string | undefined;
  ports: number[];
  /** The ports of another command than the image's own, which may listen elsewhere. */
  doubtfulPorts: number[];
  /** The ports of the image that other machines reach. */
  publicPorts: number[] | 'all';
  healthPath: string | undefined;
  check?: ImageCheck | undefined;
  mounts: Mount[];
  variables: Record<string, Value>;
  neighbours: Neighbour[];
  /** As written, such as SIGINT and 1m30s. */
  stop: { signal: string | undefined; timeout: string | undefined };
  extras: Extra[];
  notes: string[];
}

export interface Statements {
  statements: Statement[];
  /** About the files that gave no statement. */
  notes: string[];
  /** A file that cannot be parsed. */
  unreadFile?: string | undefined;
}

/** Returns undefined for a URL, a variable, and a path that leaves the project. */
export function pathInProject(...parts: string[]): string | undefined {
  if (parts.some((part) => /^[/~]|[:$\p{Cc}]/u.test(part))) return undefined;
  const path = posix.join(...parts.map((part) => part.replaceAll('\\', '/'))).replace(/\/$/, '');
  return path.split('/')[0] === '..' ? undefined : path;
}

/** Takes the name of a stage or of a profile. */
export const isForDevelopment = (name: string): boolean =>
  /dev|(?<!la)test|debug|local|^(base|build(er)?|deps|tools?)$/i.test(name);

const unitMs: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 };

/** Takes Docker's form, such as 1m30s. Returns 0 for any other text. */
export const durationMsOf = (written: string): number =>
  sumBy(written.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h)/g), ([, count, unit = '']) => Number(count) * (unitMs[unit] ?? 0));

export const listText = (names: string[]): string =>
  namesText(
    [...new Set(names)].map((name) => visible(name)),
    40,
  );

/** Names only the key, because the value may be a secret. */
export const describeIssue = (error: z.ZodError): string =>
  `${visible(error.issues[0]?.path.join('.') || 'its top level')} has an unexpected form`;

export const leaveOutFile = (file: string, reason: string): Statements => ({
  statements: [],
  notes: [
    `The proposal leaves out ${file}: ${reason}. Correct the file, or list the directories of its volumes under \`data\` yourself.`,
  ],
  unreadFile: file,
});

/** Returns undefined for a missing file. */
export const sizeOf = (dir: string, file: string): number | undefined =>
  orElse(() => statSync(join(dir, file)).size, undefined);

/** Why `readProjectFile` returns nothing for a file that is not empty. */
export const unreadable = 'it is not a readable file of at most 1 MiB';

/** @param remedies what replaces each setting, by its keys with dots between them */
export const notesOnLeftOut = (owner: string, settings: unknown, remedies: Record<string, string>): string[] =>
  Object.entries(remedies)
    .filter(([key]) => (valueAt(settings, key) ?? 'false') !== 'false')
    .map(([key, remedy]) => `The proposal leaves out \`${key}\` of ${owner}: ${remedy}.`);

export const notesOnBuildArguments = (file: string, names: string[]): string[] =>
  names.length === 0
    ? []
    : [`${file} passes ${listText(names)} to the build. Write those that are not secret in \`args\` under \`image\`.`];
