/** Makes container images without any tool. */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';

export interface TarItem {
  path: string | Buffer;
  /** Tar's type flag. Default: a link with `link` or `hardLink`, a directory if the path ends with a slash, or a file. */
  type?: string;
  content?: string | Buffer;
  link?: string;
  hardLink?: string;
  /** Default: 0o755 for a directory and for content that begins with #!, otherwise 0o644. */
  mode?: number;
  /** What the header claims. Default: the size of the content. */
  size?: number;
}

/** Entries in their order, contents or entries by path, or a finished tar file. */
export type TestLayer = TarItem[] | Record<string, string | Omit<TarItem, 'path'>> | Buffer;

export interface TestImage {
  layers: TestLayer[];
  /** As in an image's configuration: Cmd, Entrypoint, Env, User, WorkingDir and so on. */
  config?: Record<string, unknown>;
  /** As Docker names it. Default: that of this machine. */
  architecture?: string;
  os?: string;
  /** Default: gzip in the OCI formats, and none in Docker's. */
  compress?: (tar: Buffer) => Buffer;
}

/** 'docker' is the output of `docker save` before version 25, and 'layout' is a directory. */
export const imageFormats = ['oci', 'layout', 'docker', 'docker-25'] as const;
export type ImageFormat = (typeof imageFormats)[number];
/** The files of an archive, by name. */
export type ImageFiles = Map<string, Buffer>;

export const digestOf = (bytes: Buffer): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** One entry in GNU's format, with its padding. */
export function tarEntry(item: TarItem): Buffer {
  const name = Buffer.from(item.path);
  const target = Buffer.from(item.link ?? item.hardLink ?? '');
  const content = Buffer.from(item.content ?? '');
  const plainType = String(name).endsWith('/') ? '5' : '0';
  const type = item.type ?? (item.link ? '2' : item.hardLink ? '1' : plainType);
  const mode = item.mode ?? (type === '5' || content.toString('latin1', 0, 2) === '#!' ? 0o755 : 0o644);
  const header = Buffer.alloc(512);
  const octal = (value: number, at: number, digits: number) =>
    header.write(value.toString(8).padStart(digits, '0'), at);
  name.copy(header, 0, 0, 100);
  octal(mode, 100, 7);
  octal(item.size ?? content.length, 124, 11);
  header.write(`        ${type}`, 148);
  target.copy(header, 157, 0, 100);
  header.write('ustar  ', 257);
  octal(
    header.reduce((sum, byte) => sum + byte, 0),
    148,
    7,
  );
  const long = (flag: string, text: Buffer): Buffer[] =>
    text.length > 100 ? [tarEntry({ path: '././@LongLink', type: flag, content: text })] : [];
  return Buffer.concat([
    ...long('L', name),
    ...long('K', target),
    header,
    content,
    Buffer.alloc(-content.length & 511),
  ]);
}

export function tarOf(layer: TestLayer): Buffer {
  if (Buffer.isBuffer(layer)) return layer;
  const items = Array.isArray(layer)
    ? layer
    : Object.entries(layer).map(([path, item]) => ({ path, ...(typeof item === 'string' ? { content: item } : item) }));
  return Buffer.concat([...items.map(tarEntry), Buffer.alloc(1024)]);
}

const blobName = (content: Buffer): string => `blobs/${digestOf(content).replace(':', '/')}`;

/** Returns the descriptor. `kind` is the end of an OCI media type, such as index.v1+json. */
export function addBlob(files: ImageFiles, kind: string, content: Buffer) {
  files.set(blobName(content), content);
  return { mediaType: `application/vnd.oci.image.${kind}`, digest: digestOf(content), size: content.length };
}

/** The image has the tag `latest`. */
export function imageFiles(image: TestImage, format: ImageFormat = 'oci'): ImageFiles {
  const { architecture = process.arch === 'x64' ? 'amd64' : process.arch, os = 'linux' } = image;
  const { compress = (tar: Buffer) => (format.startsWith('docker') ? tar : gzipSync(tar, { level: 1 })) } = image;
  const tars = image.layers.map(tarOf);
  const stored = tars.map((tar) => compress(tar));
  const rootfs = { type: 'layers', diff_ids: tars.map(digestOf) };
  const config = json({ architecture, os, config: image.config ?? {}, rootfs });
  const files: ImageFiles = new Map();
  const addDockerManifest = (Config: string, Layers: string[]) =>
    files.set('manifest.json', json([{ Config, RepoTags: ['test:latest'], Layers }]));
  if (format === 'docker') {
    for (const [index, layer] of stored.entries()) files.set(`${index}/layer.tar`, layer);
    const configName = `${digestOf(config).slice(7)}.json`;
    return addDockerManifest(configName, [...files.keys()]).set(configName, config);
  }
  const suffixes: Record<string, string> = { '1f8b': '+gzip', '28b5': '+zstd' };
  const manifest = json({
    schemaVersion: 2,
    mediaType: 'application/vnd.oci.image.manifest.v1+json',
    layers: stored.map((layer) => addBlob(files, `layer.v1.tar${suffixes[layer.toString('hex', 0, 2)] ?? ''}`, layer)),
    config: addBlob(files, 'config.v1+json', config),
  });
  const annotations = { 'org.opencontainers.image.ref.name': 'latest' };
  const manifests = [{ ...addBlob(files, 'manifest.v1+json', manifest), annotations }];
  files.set('index.json', json({ schemaVersion: 2, manifests }));
  files.set('oci-layout', json({ imageLayoutVersion: '1.0.0' }));
  if (format === 'docker-25') addDockerManifest(blobName(config), stored.map(blobName));
  return files;
}

export const archiveOf = (files: ImageFiles): Buffer => tarOf([...files].map(([path, content]) => ({ path, content })));

/** Returns `path`. */
export function writeImage(path: string, image: TestImage, format: ImageFormat = 'oci'): string {
  const files = imageFiles(image, format);
  for (const [name, content] of format === 'layout' ? files : new Map([['', archiveOf(files)]])) {
    mkdirSync(dirname(join(path, name)), { recursive: true });
    writeFileSync(join(path, name), content);
  }
  return path;
}

/** A layer with a shell, httpd and the usual tools in /bin, from Debian's busybox-static. */
export function busyboxLayer(): TarItem[] {
  const program = '/bin/busybox';
  const tools = execFileSync(program, ['--list'], { encoding: 'utf8' }).trim().split('\n');
  return [
    { path: 'bin/busybox', content: readFileSync(program), mode: 0o755 },
    ...tools.filter((name) => name !== 'busybox').map((name) => ({ path: `bin/${name}`, link: program })),
    { path: 'etc/passwd', content: 'root:x:0:0:root:/root:/bin/sh\n' },
    { path: 'etc/group', content: 'root:x:0:\n' },
  ];
}

/** A program of this machine in /bin, with its libraries. */
export function programFiles(program: string): TarItem[] {
  const libraries = execFileSync('ldd', [program], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  const copy = (from: string, path: string): TarItem => ({ path, content: readFileSync(from), mode: 0o755 });
  return [copy(program, `bin/${basename(program)}`), ...libraries.map((file) => copy(file, file.slice(1)))];
}

/** An image that serves its WORKDIR, /app, on PORT. `layer` and `config` are laid over it. */
export function busyboxImage(layer: TestLayer = {}, config: TestImage['config'] = {}): TestImage {
  return {
    layers: [busyboxLayer(), { 'app/index.html': 'hello\n' }, layer],
    config: {
      Cmd: ['sh', '-c', 'exec httpd -f -p 127.0.0.1:$PORT'],
      Env: ['PATH=/bin'],
      WorkingDir: '/app',
      ...config,
    },
  };
}

/** Removes the line that `run` prints in an image, for a test that reads both outputs as one. */
export const withoutOverlayNote = (output: string): string => output.replace(/^claudecluster: .* thrown away\n/m, '');
