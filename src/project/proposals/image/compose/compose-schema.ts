/**
 * Brings the services of one Compose file into one form, whichever of the short and long syntaxes they use.
 * It fills in no defaults, because they would override an earlier file.
 */
import { posix } from 'node:path';
import { z } from 'zod';
import { isRecord } from '../../../../base/strict-fields.ts';
import type { Value } from '../image-statement.ts';
import { interpolate, lookUp, type Variables } from './interpolate.ts';

export interface ComposePort {
  /** NaN if a variable is missing. A range counts as its first port. */
  target: number;
  published: number;
  protocol: string;
  /** The host's address. Empty for all addresses. */
  address: string;
}

export interface ComposeMount {
  type: string;
  /** A volume's name, or a path from the project's directory. Undefined for an anonymous volume. */
  source: string | undefined;
  target: string;
  isReadOnly: boolean;
}

/** A path on another disk, in the home directory, with a missing variable, or a URL. */
const isForeign = (path: string): boolean => /^[/~]|[:$]/.test(path);

const listOf = <Item extends z.ZodType>(item: Item) => z.array(item).nullish();
const oneOrMore = <Item extends z.ZodType>(item: Item) => z.preprocess((value) => [value ?? []].flat(), z.array(item));
/** A text stands for a mapping with only this key. */
const orShort = <Long extends z.ZodType>(key: string, long: Long) =>
  z.preprocess((value) => (typeof value === 'string' ? { [key]: value } : value), long);

function parsePort(written: string): ComposePort {
  const [ports = '', protocol = 'tcp'] = written.toLowerCase().split('/');
  const parts = ports.split(':');
  const target = Number.parseInt(parts.pop() ?? '', 10);
  const published = Number.parseInt(parts.pop() ?? '', 10);
  return { target, published, protocol, address: parts.join(':').replace(/[[\]]/g, '') };
}

function splitEntry(entry: string): [name: string, value: string | null] {
  const at = entry.indexOf('=');
  return at < 0 ? [entry, null] : [entry.slice(0, at), entry.slice(at + 1)];
}

/** @param at the directory at which the file's relative paths start, from the project's */
export function composeSchema(at: string, variables: Variables) {
  const text = z.string().transform((template) => interpolate(template, variables).text);
  const resolve = (path: string): string => (isForeign(path) ? path : posix.join(at, path.replaceAll('\\', '/')));
  const path = text.transform(resolve);

  const readValue = (name: string, template: string | null): Value =>
    template === null ? lookUp(name, variables) : interpolate(template, variables);
  const values = z
    .union([
      z.array(z.string().transform(splitEntry)),
      z.record(z.string(), z.string().nullable()).transform(Object.entries),
    ])
    .transform(
      (entries): Record<string, Value> =>
        Object.fromEntries(entries.map(([name, template]) => [name, readValue(name, template)])),
    );

  const longPort = z
    .object({ host_ip: text.default(''), published: text.default(''), target: text, protocol: text.default('tcp') })
    .transform((port) => `${port.host_ip}:${port.published}:${port.target}/${port.protocol}`);
  const port = z.union([text, longPort]).transform(parsePort);

  const shortMount = text.transform((written): ComposeMount => {
    const [, source, target = '$', options = ''] = /^(?:(.+?):)?([/$][^:]*)(?::([\w,]+))?$/.exec(written) ?? [];
    const isReadOnly = options.split(',').includes('ro');
    if (source === undefined || /^\w[\w.-]*$/.test(source)) return { type: 'volume', source, target, isReadOnly };
    return { type: 'bind', source: resolve(source), target, isReadOnly };
  });
  const longMount = z
    .object({ type: text.default('volume'), source: text.optional(), target: text, read_only: text.optional() })
    .transform(({ type, source, target, read_only }): ComposeMount => {
      return {
        type,
        source: source && type === 'bind' ? resolve(source) : source,
        target,
        isReadOnly: read_only === 'true',
      };
    });

  const build = z.looseObject({
    context: path.nullish(),
    dockerfile: text.nullish(),
    target: text.nullish(),
    args: values.nullish(),
  });
  const healthcheck = z.object({
    // It keeps its variables, so that their values stay out of the manifest.
    test: z.union([z.string().transform((line) => ['CMD-SHELL', line]), z.array(z.string())]).nullish(),
    disable: text.optional(),
    start_period: text.optional(),
    interval: text.optional(),
    timeout: text.optional(),
    retries: text.optional(),
  });
  const names = z
    .array(text)
    .transform((all): Record<string, unknown> => Object.fromEntries(all.map((name) => [name, {}])));

  const service = z.looseObject({
    extends: orShort('service', z.object({ service: text, file: path.optional() })).nullish(),
    profiles: listOf(text),
    build: orShort('context', build).nullish(),
    image: text.nullish(),
    ports: listOf(port),
    expose: listOf(port),
    volumes: listOf(z.union([shortMount, longMount])),
    environment: values.nullish(),
    env_file: oneOrMore(orShort('path', z.object({ path }))).optional(),
    depends_on: z.union([names, z.custom<Record<string, unknown>>(isRecord)]).nullish(),
    links: listOf(text),
    container_name: text.nullish(),
    hostname: text.nullish(),
    network_mode: text.nullish(),
    healthcheck: healthcheck.nullish(),
    stop_signal: text.nullish(),
    stop_grace_period: text.nullish(),
  });
  const include = z.object({ path: oneOrMore(path), project_directory: path.optional() });
  return z.object({
    services: z
      .record(
        z.string(),
        z.preprocess((value) => value ?? {}, service),
      )
      .nullish(),
    include: listOf(orShort('path', include)),
  });
}

export type ComposeContent = z.infer<ReturnType<typeof composeSchema>>;

/** It also has the keys that the schema does not know, as written. */
export type ComposeService = NonNullable<ComposeContent['services']>[string];
