/** What a file for another platform, such as fly.toml, says about the project's image. */
import { statSync } from 'node:fs';
import { join, posix } from 'node:path';
import type { z } from 'zod';
import { orElse } from '../../../base/files.ts';
import { namesText, visible } from '../../manifest/field-types.ts';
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

/** It never has the value of a variable, because that may be a secret. */
export interface Statement {
  file: string;
  build: ImageBuild | undefined;
  ports: number[];
  /** The ports of another command than the image's own, which may listen elsewhere. */
  doubtfulPorts: number[];
  healthPath: string | undefined;
  check?: ImageCheck | undefined;
  mounts: Mount[];
  /** The variables to which the file gives a value. */
  setVariables: string[];
  /** The variables that the file takes from its user, without a default. */
  requiredVariables: string[];
  extras: Extra[];
  notes: string[];
}

export interface Statements {
  statements: Statement[];
  /** About the files that gave no statement. */
  notes: string[];
}

/** Returns undefined for a URL, a variable, and a path that leaves the project. */
export function pathInProject(...parts: string[]): string | undefined {
  if (parts.some((part) => /^[/~]|[:$\p{Cc}]/u.test(part))) return undefined;
  const path = posix.join(...parts.map((part) => part.replaceAll('\\', '/'))).replace(/\/$/, '');
  return path.split('/')[0] === '..' ? undefined : path;
}

export const listText = (names: string[]): string =>
  namesText(
    [...new Set(names)].map((name) => visible(name)),
    40,
  );

/** Names only the key, because the value may be a secret. */
export const describeIssue = (error: z.ZodError): string =>
  `${visible(error.issues[0]?.path.join('.') || 'its top level')} has an unexpected form`;

export const noteOnUnreadable = (file: string, reason: string): string =>
  `The proposal leaves out ${file}: ${reason}. Correct the file, or list the directories of its volumes under \`data\` yourself.`;

/** For a file of which `readProjectFile` has returned nothing. A missing or empty one needs no note. */
export const notesOnUnread = (dir: string, file: string): string[] =>
  orElse(() => statSync(join(dir, file)).size, 0) > 0
    ? [noteOnUnreadable(file, 'it is not a readable file of at most 1 MiB')]
    : [];

export const notesOnBuildArguments = (file: string, names: string[]): string[] =>
  names.length === 0
    ? []
    : [`${file} passes ${listText(names)} to the build. Write those that are not secret in \`args\` under \`image\`.`];
