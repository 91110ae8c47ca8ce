/** The manifest's `image`, and what it changes for the other fields (design/images.md). */
import { posix } from 'node:path';
import { isRecord } from '../../base/strict-fields.ts';
import { type ImageSource, imageRoot } from '../../ports/images.ts';
import {
  type ImageDefault,
  imageDefaults,
  type NetworkSpec,
  type ServiceSpec,
  webProcess,
} from '../../ports/services.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { parseReference, referenceForm } from '../../services/image-reference.ts';
import {
  anyText,
  described,
  entriesOf,
  type Field,
  inside,
  mapping,
  matching,
  orEmpty,
  type Place,
  refuse,
  visible,
  yesOrNo,
} from './field-types.ts';
import { hasImagePort, networkFields, resolveNetwork } from './image-network.ts';
import { command, variableName } from './manifest-values.ts';

type Written = Record<string, unknown>;

/** Returns what to write instead, if the text is no reference or names a file. */
function expectedReference(text: string): string | null {
  if (/\.(tar(\.\w+)?|tgz|oci)$/i.test(text) && !/.{2}:/.test(text))
    return `\`image: {archive: ${visible(text)}}\` for a file`;
  if (/^(\.\/?|true|yes|dockerfile)$/.test(text)) return '`image: {dockerfile: Dockerfile}` to build the project';
  if (/(^|[/\\.])(Docker|Container)file([.-][\w.-]+)?$|\.dockerfile$/.test(text))
    return `\`image: {dockerfile: ${visible(text)}}\` to build it`;
  if (text.includes('$')) return 'a reference without variables; a pipeline can pass `deploy --image REF`';
  if (text.includes('://')) return 'a reference without a scheme, such as registry.example.com/shop:1.4';
  return parseReference(text) === null ? referenceForm : null;
}

export const imageReference: Field<string> = {
  schema: { type: 'string', pattern: '^[^\\s$]+$' },
  read(value, at) {
    const text = typeof value === 'string' ? value.trim() : '';
    if (/:.*@(?!sha\d)/.test(text))
      return refuse('…@…', at, 'a reference without a password; `login` names the secret that has it');
    const expected = expectedReference(text);
    return expected === null ? text : refuse(value, at, expected);
  },
};

const localPath = (example: string): Field<string> => ({
  schema: { type: 'string', minLength: 1 },
  read: (value, at) =>
    typeof value === 'string' && /^(?!~|.*:\/\/)\P{Cc}{1,1000}$/u.test(value)
      ? posix.normalize(value.replaceAll('\\', '/'))
      : refuse(value, at, `a path from the project's directory, such as ${example}`),
});

/** A wrong value may be the password itself, so the problem does not quote it. */
const login: Field<string> = {
  schema: variableName.schema,
  read: (value, at) =>
    variableName.read(value, { ...at, problems: [] }) ??
    refuse('…', at, 'the name of a secret that has USER:PASSWORD, such as REGISTRY_LOGIN'),
};

const entrypoint: Field<string[]> = {
  schema: { ...command.schema, minItems: 0 },
  read(value, at) {
    if (Array.isArray(value) && value.join() === '') return [];
    if (typeof value === 'string' && /^(|null|none|false|~)$/.test(value))
      return refuse(value, at, '[] for no entrypoint, or a command');
    return command.read(value, at);
  },
};

const argsMax = 100;

const settings = mapping(
  {
    dockerfile: described('docker, podman or buildah builds this file on your machine.', localPath('Dockerfile')),
    context: described("The build's directory, inside the repository. Default: the project.", localPath('..')),
    target: described('The stage to build. Default: the last one.', matching(/^\w[\w.-]*$/, 'the name of a stage')),
    args: described("Values for the Dockerfile's ARG.", orEmpty(entriesOf(variableName, anyText, argsMax))),
    ref: described('A host fetches this image from its registry.', imageReference),
    login: described('The secret that has USER:PASSWORD for the registry of `ref`.', login),
    archive: described('The output of `docker save`, or an OCI archive.', localPath('shop.tar')),
    entrypoint: described("Replaces the image's ENTRYPOINT. [] drops it.", entrypoint),
    user: described(
      "Replaces the image's USER. `chown` and a change of user then succeed without effect.",
      matching(specPatterns.imageUser, 'a user of the image or a number, such as root, www-data or 1000:1000'),
    ),
    readOnly: described('Its processes can write only to `data`, `writable` and /tmp. Default: false.', yesOrNo),
    defaults: described(
      'Whether the image supplies root, `image.port` and `health`. Default: true for a new service, which keeps that.',
      yesOrNo,
    ),
    ...networkFields,
  },
  {
    synonyms: {
      file: 'dockerfile',
      containerfile: 'dockerfile',
      build: 'dockerfile',
      stage: 'target',
      buildArgs: 'args',
      name: 'ref',
      reference: 'ref',
      repository: 'ref',
      registry: 'ref',
      tag: 'ref',
      auth: 'login',
      username: 'login',
      password: 'login',
      tar: 'archive',
      uid: 'user',
      runAs: 'user',
      readOnlyRootFilesystem: 'readOnly',
      ports: 'port',
      expose: 'port',
      containerPort: 'port',
      targetPort: 'port',
    },
    unsupported: {
      command: '`run` at the top level replaces the command',
      platform: "the image is built or fetched for the hosts' architecture",
      secrets: 'run the builder yourself, and deploy its result as `archive`',
    },
  },
);

/** Each source, with the settings that only it has. */
const sources = { dockerfile: ['context', 'target', 'args'], ref: ['login'], archive: [] };
const sourcesIn = (value: Written): string[] => Object.keys(sources).filter((name) => name in value);

interface ImageField {
  source: ImageSource;
  entrypoint?: string[] | undefined;
  network?: NetworkSpec | undefined;
  user?: string | undefined;
  defaults?: boolean | undefined;
  readOnly?: boolean | undefined;
}

export const image: Field<ImageField> = {
  schema: { anyOf: [imageReference.schema, settings.schema] },
  read(value, at) {
    if (typeof value === 'string' && value !== '') {
      const ref = imageReference.read(value, at);
      return ref === undefined ? undefined : { source: { kind: 'reference', ref } };
    }
    if (!isRecord(value)) return refuse(value, at, '{dockerfile: Dockerfile}, {archive: shop.tar}, or a reference');
    const read = settings.read(value, at) ?? {};
    if (sourcesIn(value).length !== 1)
      return refuse(Object.keys(value), at, 'exactly one of `dockerfile`, `ref` and `archive`');
    for (const [source, own] of Object.entries(sources))
      for (const name of own.filter((one) => one in value && !(source in value)))
        refuse(name, inside(at, name), `this setting only with \`${source}\``);
    const {
      dockerfile,
      context = '.',
      target,
      args = {},
      ref,
      login,
      archive,
      entrypoint,
      user,
      defaults,
      readOnly,
    } = read;
    const running = { entrypoint, user, defaults, readOnly, network: resolveNetwork(read, value, at) };
    if (ref && login && parseReference(ref)?.registry === undefined)
      refuse(ref, inside(at, 'ref'), "the registry's host name before it, because only that registry gets the `login`");
    if (ref) return { source: { kind: 'reference', ref, ...(login && { login }) }, ...running };
    if (archive) return { source: { kind: 'archive', path: archive }, ...running };
    if (dockerfile === undefined) return undefined;
    return { source: { kind: 'dockerfile', path: dockerfile, context, ...(target && { target }), args }, ...running };
  },
};

/** The settings that say how an image runs, wherever it comes from. */
const ofEverySource = ['entrypoint', 'user', 'defaults', 'readOnly', ...Object.keys(networkFields)];

/** Returns both values as mappings. An environment with another kind of source inherits only `ofEverySource`. */
export function imagesToMerge(base: unknown, change: string | Written): [Written, Written] {
  const inherited = typeof base === 'string' ? { ref: base } : isRecord(base) ? base : {};
  const own = typeof change === 'string' ? { ref: change } : change;
  if (sourcesIn(own).every((name) => name in inherited)) return [inherited, own];
  const kept = Object.entries(inherited).filter(([name]) => ofEverySource.includes(name) || own[name] === null);
  return [Object.fromEntries(kept), own];
}

/** With what replaces each of them. */
export const fieldsNotWithImage = {
  install: 'install dependencies in the Dockerfile',
  installFiles: 'copy the files in the Dockerfile',
  build: 'build in the Dockerfile, and name it in `image: {dockerfile: Dockerfile}`',
  buildOutput: 'the whole image is the release',
  buildSecrets: "a registry's secret belongs in `image.login`",
  runtime: 'the image has its own runtime',
  static: "for files beside the image's server, use `assets`",
  initialData: 'a new data directory starts with the files that the image has there',
};

/** `written` has all fields as typed. */
export function checkBesideImage(
  fields: { image?: { source: ImageSource }; requires?: string[]; access?: ServiceSpec['access'] | 'public' },
  written: Written,
  at: Place,
): void {
  const source = fields.image?.source;
  const secret = source?.kind === 'reference' && source.login;
  const password = fields.access === 'public' ? undefined : fields.access?.password;
  if (secret && [...(fields.requires ?? []), password].includes(secret)) {
    const expected = 'a secret that `requires` and `access` do not name, because only the registry gets it';
    refuse(secret, inside(inside(at, 'image'), 'login'), expected);
  }
  const onlyFetching = 'it limits only the fetch of a reference';
  const limits = source && source.kind !== 'reference' && { buildTimeout: onlyFetching, buildMemory: onlyFetching };
  for (const [field, remedy] of Object.entries({ ...fieldsNotWithImage, ...limits })) {
    if (!(field in written)) continue;
    const actual = 'a field that does not work with `image`';
    at.problems.push({ path: [...at.path, field], actual, expected: `a manifest without it; ${remedy}` });
  }
  const port = Number(written.port);
  if (hasImagePort(written) && written.quorum) {
    const expected = 'no `port` under `image` beside `quorum`, because members reach each other on further ports';
    refuse(written.image.port, inside(inside(at, 'image'), 'port'), expected);
  }
  if (!hasImagePort(written) && port > 0 && port < 1024) {
    const line =
      typeof written.image === 'string'
        ? `\`image: {ref: ${visible(written.image)}, port: ${port}}\``
        : `\`port: ${port}\` under \`image\``;
    const remedy = `if it listens on ${port}, write ${line}, and use \`domain\` for ports 80 and 443`;
    refuse(
      written.port,
      inside(at, 'port'),
      `a port from 1024, because an image has no rights on the host's network; ${remedy}`,
    );
  }
}

/** Returns the settings that the manifest as typed leaves to its image. */
export function unsetImageDefaults(written: Written): ImageDefault[] {
  const web = isRecord(written.processes) ? written.processes[webProcess] : undefined;
  const sections = { user: [written.image], port: [written.image], health: [written, web], ready: [written] };
  return imageDefaults.filter((name) => !sections[name].some((section) => isRecord(section) && name in section));
}

/** Without `run`, the image's command is `web`, unless the manifest has only workers or schedules. */
export function hasImageWeb(written: Written): boolean {
  if (!('image' in written)) return false;
  const others = [written.processes, written.schedule].filter(isRecord).flatMap(Object.keys);
  const needsWeb = ['port', 'domain', 'health', 'socket', 'quorum'].some((field) => field in written);
  return needsWeb || others.length === 0 || others.includes(webProcess);
}

interface Paths {
  data?: string[];
  writable?: string[];
  assets?: Record<string, string>;
  rehearse?: boolean | string[];
  snapshots?: { exclude?: string[] };
}

/** Writes each absolute path as a spec has it. */
export function withImagePaths<Manifest extends Paths>(manifest: Manifest): Manifest {
  const { data, writable, assets, rehearse, snapshots } = manifest;
  const inSpec = (path: string): string => (path.startsWith('/') ? imageRoot + path : path);
  return {
    ...manifest,
    ...(data && { data: data.map(inSpec) }),
    ...(writable && { writable: writable.map(inSpec) }),
    ...(assets && { assets: Object.fromEntries(Object.entries(assets).map(([url, dir]) => [url, inSpec(dir)])) }),
    ...(Array.isArray(rehearse) && { rehearse: rehearse.map(inSpec) }),
    ...(snapshots?.exclude && { snapshots: { ...snapshots, exclude: snapshots.exclude.map(inSpec) } }),
  };
}
