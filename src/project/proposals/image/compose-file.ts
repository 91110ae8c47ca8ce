/** Parses a project's Compose files into one form, whichever of the short and long syntaxes they use. */
import { posix } from 'node:path';
import { parseDocument } from 'yaml';
import { z } from 'zod';
import { orElse } from '../../../base/files.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { listContainerFiles } from './container-files.ts';
import {
  describeIssue,
  type ImageBuild,
  type ImageCheck,
  listText,
  type Mount,
  noteOnUnreadable,
  notesOnUnread,
  pathInProject,
} from './image-statement.ts';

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

interface WrittenMount {
  source: string | undefined;
  target: string;
  isReadOnly: boolean;
}

/** @param at the directory of the Compose file */
function mountOf(at: string, { source, target, isReadOnly }: WrittenMount): Mount {
  if (source === undefined || isReadOnly) return { kind: 'other', target };
  if (/^\w[\w.-]*$/.test(source)) return { kind: 'volume', target };
  const path = pathInProject(at, source);
  return path === undefined ? { kind: 'other', target } : { kind: 'project', target, source: path };
}

const shortMount = text.transform((written): WrittenMount => {
  const [, source, target = '$', options = ''] = /^(?:(.+?):)?([/$][^:]*)(?::([\w,]+))?$/.exec(written) ?? [];
  return { source, target, isReadOnly: options.split(',').includes('ro') };
});
const longMount = z
  .object({ type: text.optional(), source: text.optional(), target: text, read_only: text.optional() })
  .transform(({ type, source, target, read_only }): WrittenMount => {
    const path = type === 'bind' ? source?.replace(/^(?=\w)/, './') : source;
    return { source: path, target, isReadOnly: read_only === 'true' || type === 'image' };
  });

/** Compose replaces `$NAME` itself, and passes `$$` on as `$`. */
function commandOf([form, ...words]: string[]): ImageCheck['command'] {
  if (form === undefined) return { kind: 'inherited' };
  if (form === 'NONE') return { kind: 'disabled' };
  const written = form === 'CMD-SHELL' ? ['/bin/sh', '-c', words.join(' ')] : words;
  const hasVariables = written.some((word) => /\$[\w{]/.test(word.replaceAll('$$', '')));
  return { kind: hasVariables ? 'template' : 'command', argv: written.map((word) => word.split('$$').join('$')) };
}

const healthcheck = z
  .object({
    test: z.union([z.string().transform((line) => ['CMD-SHELL', line]), listOf(scalar)]).default([]),
    disable: text.optional(),
    start_period: text.optional(),
    interval: text.optional(),
    timeout: text.optional(),
    retries: text.optional(),
  })
  .transform(
    ({ test, disable, ...timings }): Omit<ImageCheck, 'source'> => ({
      command: commandOf(disable === 'true' ? ['NONE'] : test),
      timings: Object.fromEntries(Object.entries(timings).map(([key, value = '']) => [key.replace('_', '-'), value])),
    }),
  );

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
  healthcheck: healthcheck.nullish(),
});
const fileSchema = z.object({
  services: z.record(z.string(), serviceSchema.loose()),
  include: z.unknown().optional(),
});

/** It also has the keys that the schema does not know, as written. */
type WrittenService = z.infer<typeof fileSchema>['services'][string];

/** The paths of `imageBuild` and `mounts` start at the project's directory. */
export type ComposeService = WrittenService & {
  /** Undefined unless the service builds a Dockerfile of the project. */
  imageBuild: ImageBuild | undefined;
  mounts: Mount[];
};

export interface ComposeFile {
  file: string;
  services: Record<string, ComposeService>;
  include: unknown;
}

function buildOf(at: string, { build }: WrittenService): ImageBuild | undefined {
  if (!build || build.dockerfile_inline !== undefined) return undefined;
  const context = pathInProject(at, build.context);
  const dockerfile = pathInProject(at, build.context, build.dockerfile);
  return context === undefined || dockerfile === undefined ? undefined : { dockerfile, context, target: build.target };
}

function withProjectPaths(file: string, { services, include }: z.infer<typeof fileSchema>): ComposeFile {
  const at = posix.dirname(file);
  const resolved = Object.entries(services).map(([name, service]) => [
    name,
    { ...service, imageBuild: buildOf(at, service), mounts: service.volumes.map((mount) => mountOf(at, mount)) },
  ]);
  return { file, services: Object.fromEntries(resolved), include };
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

/** Chooses the top of the project, or else the only directory with such files, because several are alternatives. */
function chooseFiles(found: string[]): string[] {
  const usual = found.filter((path) => fileNames.includes(posix.basename(path)));
  const directories = [...new Set(usual.map((path) => posix.dirname(path)))];
  const [at] = directories;
  if (at === undefined || (at !== '.' && directories.length > 1)) return [];
  return fileNames.map((name) => posix.join(at, name)).filter((path) => found.includes(path));
}

/** Returns notes on the files that it leaves out or cannot parse. */
export function readComposeFiles(dir: string): { files: ComposeFile[]; notes: string[] } {
  const found = listContainerFiles(dir, /^(docker-)?compose([._-].+)?\.ya?ml$/);
  const chosen = chooseFiles(found);
  const files: ComposeFile[] = [];
  const notes: string[] = [];
  for (const file of chosen) {
    const source = readProjectFile(dir, file);
    if (source === '') {
      notes.push(...notesOnUnread(dir, file));
      continue;
    }
    const parsed = parseCompose(source);
    if (typeof parsed === 'string') notes.push(noteOnUnreadable(file, parsed));
    else files.push(withProjectPaths(file, parsed));
  }
  const unread = found.filter((file) => !chosen.includes(file));
  if (unread.length > 0)
    notes.push(
      `The proposal does not read ${listText(unread)}. If production needs volumes or variables from there, write them in \`data\` and \`env\`.`,
    );
  return { files, notes };
}
