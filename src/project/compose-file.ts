/** Parses a project's Compose files into one form, whichever of the short and long syntaxes they use. */
import { parseDocument } from 'yaml';
import { z } from 'zod';
import { orElse } from '../base/files.ts';
import {
  describeIssue,
  type ImageBuild,
  type Mount,
  noteOnUnreadable,
  notesOnUnread,
  pathInProject,
} from './image-statement.ts';
import { readProjectFile } from './project.ts';

/** The files for production come first, because they override the others. */
const fileNames = ['.production', '.prod', '-prod', ''].flatMap((variant) =>
  ['compose', 'docker-compose'].flatMap((stem) => [`${stem}${variant}.yaml`, `${stem}${variant}.yml`]),
);

/** A variable becomes its default, or else a lone `$`. Neither .env nor the environment is read. */
const withDefaults = (text: string): string =>
  text.replace(/\$\{\w+(?::?-([^}]*)|[^}]*)\}|\$\w+/g, (_, fallback?: string) => fallback ?? '$');

const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String);
const text = scalar.transform(withDefaults);
const listOf = <Item extends z.ZodType>(item: Item) => z.preprocess((value) => value ?? [], z.array(item));

/** The value is null if the entry has only a name. */
type Entry = [name: string, value: string | null];

function splitEntry(entry: string): Entry {
  const at = entry.indexOf('=');
  return at < 0 ? [entry, null] : [entry.slice(0, at), entry.slice(at + 1)];
}

const entries = z
  .union([
    listOf(scalar.transform(splitEntry)),
    z.record(z.string(), scalar.nullable()).transform((record): Entry[] => Object.entries(record)),
  ])
  .default([])
  .transform((all) => all.filter(([name]) => /^[A-Za-z_][\w.-]*$/.test(name)));

/** Gives the container's port, or NaN for UDP and for a variable. A range counts as its first port. */
const port = z
  .union([
    text,
    z.object({ target: text, protocol: text.default('tcp') }).transform((one) => `${one.target}/${one.protocol}`),
  ])
  .transform((written) => Number(/(?:^|:)(\d+)(?:-\d+)?(?:\/tcp)?$/i.exec(written)?.[1]));

function mountOf(source: string | undefined, target: string, isReadOnly: boolean): Mount {
  if (source === undefined || isReadOnly) return { kind: 'other', target };
  if (/^\w[\w.-]*$/.test(source)) return { kind: 'volume', target };
  const path = pathInProject(source);
  return path === undefined ? { kind: 'other', target } : { kind: 'project', target, source: path };
}

const shortMount = text.transform((written) => {
  const [, source, target = '$', options = ''] = /^(?:(.+?):)?([/$][^:]*)(?::([\w,]+))?$/.exec(written) ?? [];
  return mountOf(source, target, options.split(',').includes('ro'));
});
const longMount = z
  .object({ type: text.optional(), source: text.optional(), target: text, read_only: text.optional() })
  .transform(({ type, source, target, read_only }) => {
    const path = type === 'bind' ? source?.replace(/^(?=\w)/, './') : source;
    return mountOf(path, target, read_only === 'true' || type === 'image');
  });

const build = z.preprocess(
  (value) => (typeof value === 'string' ? { context: value } : value),
  z.object({
    context: text.default('.'),
    dockerfile: text.default('Dockerfile'),
    dockerfile_inline: z.string().optional(),
    target: text.optional(),
    args: entries,
  }),
);

const serviceSchema = z.object({
  build: build.nullish(),
  image: text.nullish(),
  ports: listOf(port),
  expose: listOf(port),
  volumes: listOf(z.union([shortMount, longMount])),
  environment: entries,
  depends_on: z.union([listOf(scalar), z.record(z.string(), z.unknown()).transform(Object.keys)]).default([]),
  links: listOf(scalar),
});
const fileSchema = z.object({
  services: z.record(z.string(), serviceSchema.loose()),
  include: z.unknown().optional(),
});

/** It also has the keys that the schema does not know, as written. */
export type ComposeService = z.infer<typeof fileSchema>['services'][string];
export type ComposeFile = z.infer<typeof fileSchema> & { file: string };

/** Returns undefined unless the service builds a Dockerfile of the project. */
export function buildOf({ build }: ComposeService): ImageBuild | undefined {
  if (!build || build.dockerfile_inline !== undefined) return undefined;
  const context = pathInProject(build.context);
  const dockerfile = pathInProject(build.context, build.dockerfile);
  return context === undefined || dockerfile === undefined ? undefined : { dockerfile, context, target: build.target };
}

/** Returns the reason if it fails. The library's messages quote the text, which may have a password. */
function parseCompose(source: string): z.infer<typeof fileSchema> | string {
  const document = parseDocument(source, { merge: true, logLevel: 'error' });
  const [error] = document.errors;
  if (error !== undefined) return `line ${error.linePos?.[0].line ?? 1} is not valid YAML`;
  const value: unknown = orElse(() => document.toJS({ maxAliasCount: 1_000 }), undefined);
  if (value === undefined) return 'its aliases cannot be resolved';
  const parsed = fileSchema.safeParse(value);
  return parsed.success ? parsed.data : describeIssue(parsed.error);
}

/** Returns a note for each file that it cannot parse. */
export function readComposeFiles(dir: string): { files: ComposeFile[]; notes: string[] } {
  const files: ComposeFile[] = [];
  const notes: string[] = [];
  for (const file of fileNames) {
    const source = readProjectFile(dir, file);
    if (source === '') {
      notes.push(...notesOnUnread(dir, file));
      continue;
    }
    const parsed = parseCompose(source);
    if (typeof parsed === 'string') notes.push(noteOnUnreadable(file, parsed));
    else files.push({ ...parsed, file });
  }
  return { files, notes };
}
