/**
 * Describes a container image as a service's release, without unpacking it (design/images.md).
 *
 * open-image.ts finds the image with open-archive.ts and choose-image.ts. layer-index.ts lists each of its layers, unless
 * index-cache.ts knows it, and apply-layer.ts folds the lists into one tree. image-user.ts and places.ts add what hosts need,
 * image-defaults.ts completes the spec, and list-tree.ts makes the release's list. contents.ts later reads the files that a
 * receiver asks for.
 */

import { temporaryRoot } from '../../base/temporary-root.ts';
import { ClusterError } from '../../errors.ts';
import { type ImageSettings, imageOverlayFile, imageRoot, imageSettingsFile } from '../../ports/images.ts';
import type { ServiceSpec, StopSignal } from '../../ports/services.ts';
import { invalidImageField } from '../../release/image-settings.ts';
import type { ReleaseSource } from '../../release/list.ts';
import { specBytesMax, stopSignals } from '../../release/service-spec.ts';
import { hasPort } from '../../services/spec.ts';
import { visible } from '../manifest/field-types.ts';
import { commandsOf } from '../manifest/manifest.ts';
import { addEntry, type Draft, fileInMemory } from '../pack/draft.ts';
import { listPrivateFiles } from '../pack/private-files.ts';
import { jsonFile, type Stamped, stampDraft } from '../pack/stamp.ts';
import { applyLayer } from './apply-layer.ts';
import { checkCommands, lacksProgram } from './check-commands.ts';
import type { RunConfig } from './choose-image.ts';
import { refuseClusterKeys } from './cluster-keys.ts';
import { createContents } from './contents.ts';
import { withImageDefaults } from './image-defaults.ts';
import { ImageTree } from './image-tree.ts';
import { addUser } from './image-user.ts';
import { listImageTree } from './list-tree.ts';
import { MemorySaver } from './memory-saver.ts';
import { type OpenImageOptions, openImage } from './open-image.ts';
import { addMountPoints, addPlaces, addWorkdir, checkAssets, notesOnVolumes } from './places.ts';
import { findPrivateFiles, refuseInAssets } from './private-files.ts';
import { Scratch } from './scratch.ts';
import { findSelfRestart } from './self-restart.ts';
import { notesOnTemporaryFiles } from './temporary-files.ts';
import { notesOnHome } from './user-home.ts';

export interface PackImageOptions extends OpenImageOptions {
  /** The default version comes from the image's id. */
  spec: Omit<ServiceSpec, 'version'> & { version?: string | undefined };
  gitCommit: string;
  /** For decompressed contents. Default: TMPDIR or /var/tmp. */
  tempDir?: string | undefined;
  origin?: ImageSettings['origin'] | undefined;
}

export interface PackedImage extends Stamped {
  notes: string[];
  settings: ImageSettings;
  /** Removes the temporary file, which `source` may refer to. */
  done(): Promise<void>;
}

/** Throws ClusterError 'release-invalid' or 'disk', and then leaves nothing behind. */
export async function packImage(options: PackImageOptions): Promise<PackedImage> {
  const scratch = new Scratch(options.tempDir ?? temporaryRoot(process.env));
  const saver = new MemorySaver();
  const done = async (): Promise<void> => {
    saver.stop();
    scratch.remove();
  };
  try {
    return { ...(await describeImage(options, scratch, saver)), done };
  } catch (thrown) {
    await done();
    return throwReadError(thrown);
  }
}

function throwReadError(thrown: unknown): never {
  if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown;
  const next = 'check that the file exists and is readable';
  throw new ClusterError('disk', 'cannot read the image', { seen: visible(thrown.message, 400), next }, thrown);
}

async function describeImage(
  options: PackImageOptions,
  scratch: Scratch,
  saver: MemorySaver,
): Promise<Omit<PackedImage, 'done'>> {
  const { spec, bytesMax, origin } = options;
  const image = await openImage(options, scratch, saver);
  const { id, arch, config, layers } = image;
  const contents = createContents(image, scratch);
  const tree = new ImageTree();
  for (const { entries } of layers) applyLayer(tree, entries);

  addMountPoints(tree, contents);
  // Applications look for it before they use what their Dockerfile has prepared.
  if (spec.imageDefaults) tree.put(['.dockerenv'], contents.add(''));
  const workdir = addWorkdir(tree, config.WorkingDir ?? '/');
  const running = { ...readRunSettings(config, spec.image?.entrypoint), workdir };
  const commands = [running.entrypoint, running.command, ...commandsOf(spec).map(({ argv }) => argv)];
  const { user, home } = await addUser(tree, contents, {
    ofImage: config.User ?? '',
    ofManifest: spec.imageUser,
    allowsRoot: spec.imageDefaults?.includes('user') === true,
    findSelfRestart: () => findSelfRestart({ tree, contents, settings: running }, commands.flat()),
  });
  // The later checks read files that may be private keys.
  contents.remember();
  const places = addPlaces(tree, spec, workdir);
  const settings: ImageSettings = {
    arch,
    id,
    ...(origin && { origin }),
    ...running,
    user,
    places: Object.fromEntries(places.map((place) => [place.path, `${imageRoot}${place.real}`])),
  };
  const metadata = draftSettings(settings);
  if (!spec.imageReadOnly) addEntry(metadata, fileInMemory(imageOverlayFile, jsonFile({})));
  checkCommands({ tree, settings, places }, spec);
  const lacks = (program: string): boolean => lacksProgram({ tree, settings, places }, program);
  const { spec: completed, notes } = withImageDefaults(spec, { config, settings, lacks });
  if (spec.imageReadOnly) notes.push(...notesOnVolumes(tree, Object.keys(config.Volumes ?? {}), places));
  notes.push(...notesOnHome({ tree, settings, places }, spec, home));
  notes.push(...notesOnTemporaryFiles(tree, settings, places));
  const privateFiles = findPrivateFiles(tree, workdir);
  for (const place of places.filter(({ field }) => field === 'assets')) {
    notes.push(...(await checkAssets(tree, contents, place, workdir)));
    refuseInAssets(privateFiles, place);
  }
  if (hasPort(spec)) listPrivateFiles(metadata, privateFiles);
  if (config.StopSignal && !settings.stopSignal && !spec.stopSignal)
    notes.push(
      `Hosts send SIGTERM instead of the image's STOPSIGNAL ${visible(config.StopSignal)}. \`stopSignal\` chooses another one.`,
    );

  const data = places.filter(({ field }) => field === 'data');
  const listed = listImageTree(tree, data, bytesMax);
  const withKeys = layers.flatMap(({ entries }) => entries.filter(({ keys }) => keys !== undefined));
  refuseClusterKeys(withKeys, listed);
  const version = spec.version ?? `0.0.0+${id.replace('sha256:', '').slice(0, 12)}`;
  const stamped = stampDraft(metadata, { ...completed, version }, options.gitCommit, listed);
  const source: ReleaseSource = {
    list: stamped.source.list,
    prepare: (files) => contents.prepare(files.map(({ content }) => content)).catch(throwReadError),
    locate: (entry) => contents.locate(entry.content) ?? stamped.source.locate(entry),
  };
  return { ...stamped, source, settings, notes };
}

/** The numbers of Linux, which those of the client's system may differ from. */
const signalNumbers: Record<StopSignal, number> = {
  SIGHUP: 1,
  SIGINT: 2,
  SIGQUIT: 3,
  SIGUSR1: 10,
  SIGUSR2: 12,
  SIGTERM: 15,
  SIGWINCH: 28,
};

function readRunSettings(
  config: RunConfig,
  entrypoint = config.Entrypoint ?? [],
): Pick<ImageSettings, 'entrypoint' | 'command' | 'env' | 'stopSignal' | 'exposed'> {
  const signal = config.StopSignal?.toUpperCase() ?? '';
  const stopSignal = stopSignals.find((name) => [name, name.slice(3), String(signalNumbers[name])].includes(signal));
  const variables = (config.Env ?? []).map((line) => /^([^=]+)=(.*)$/s.exec(line)).filter((match) => match !== null);
  const ports = Object.keys(config.ExposedPorts ?? {}).map((port) => Number(/^(\d+)(\/tcp)?$/i.exec(port)?.[1]));
  return {
    // `ENTRYPOINT [""]` removes that of the base image.
    entrypoint: entrypoint.join('') === '' ? [] : entrypoint,
    command: config.Cmd ?? [],
    env: Object.fromEntries(variables.map(([, name, value]) => [name, value])),
    ...(stopSignal && { stopSignal }),
    // EXPOSE takes ranges, and advice needs only a few.
    exposed: ports.filter((port) => port >= 1 && port <= 65_535).slice(0, 16),
  };
}

function draftSettings(settings: ImageSettings): Draft {
  const content = jsonFile(settings);
  const field = invalidImageField(settings);
  if (content.length > specBytesMax || field !== null) {
    throw new ClusterError('release-invalid', "hosts cannot read the image's settings", {
      seen: field === null ? `${content.length} bytes as JSON` : `an invalid value for its ${field}`,
      wanted: `valid settings of at most ${specBytesMax} bytes in all`,
      next: 'correct the Dockerfile, and move long variables to files',
    });
  }
  const draft: Draft = { root: '', entries: new Map() };
  addEntry(draft, fileInMemory(imageSettingsFile, content));
  return draft;
}
