/** A container image as a release (design/images.md). */
import type { ImageDefault, NetworkSpec, PortPair, StopSignal } from './services.ts';

/** The directory of a release that has the image's files. A spec writes the absolute path /a/b as `_image/a/b`. */
export const imageRoot = '_image';
/** Returns a path of a spec as the manifest has it, for messages. */
export const withoutImageRoot = (path: string): string =>
  path.startsWith(`${imageRoot}/`) ? path.slice(imageRoot.length) : path;
/** The hashed file with the release's `ImageSettings`. */
export const imageSettingsFile = '.claudecluster/image.json';
/**
 * The processes of a release with this hashed file write to overlays. Without it, as in the releases of 0.9.0, the image is
 * read-only. It is not in service.json, because 0.9.0 refuses unknown keys there.
 */
export const imageOverlayFile = '.claudecluster/overlay.json';
/** Where the service's state directory appears in the image. */
export const imageState = '/.claudecluster/state';
/** The other paths on which a host mounts something. The temporary ones start with only the image's directories. */
export const imageMounts = {
  hostDirectories: ['/proc', '/sys', '/dev'],
  hostFiles: ['/etc/resolv.conf', '/etc/hosts', '/etc/hostname'],
  temporary: ['/tmp', '/var/tmp', '/run'],
};
/** Docker's name for hosts with an `arch` of `Platform`. */
export const imagePlatformOf = (arch: string): string => `linux/${arch === 'x64' ? 'amd64' : arch}`;
/** Docker's PATH for an image that sets none. */
export const imageDefaultPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Stands for the image's own command in `run`. */
export const imageCommand = 'claudecluster-image';

/** Where the manifest gets its image. Paths start at the manifest's project. */
export type ImageSource =
  | { kind: 'archive'; path: string }
  | { kind: 'dockerfile'; path: string; context: string; target?: string; args: Record<string, string> }
  /** `login` is the name of a secret. */
  | { kind: 'reference'; ref: string; login?: string };

/**
 * An image as plans, records and views have it. It lacks the summary until a node has inspected its release. The other
 * fields are as in the manifest, so that advice can name the whole line.
 */
export type KnownImage = Partial<ImageSummary & NetworkSpec> & {
  writable: string[];
  data: string[];
  /** The spec's `imageDefaults`. */
  defaults?: ImageDefault[];
  publishedPorts?: PortPair[];
};

export interface ImageUser {
  uid: number;
  gid: number;
  name: string;
  /** The image has no USER or names root, but runs as an ordinary user that its manifest does not name. */
  isSubstitute: boolean;
  /** `chown` and a change of user succeed, and have no effect. */
  ignoresChanges?: true;
}

export const isRoot = (image: { user?: ImageUser | undefined } | undefined): boolean => image?.user?.uid === 0;

/** What only the image can tell. Root reads it, and a deployer or a build wrote it. */
export interface ImageSettings {
  /** As in `Platform`. */
  arch: string;
  /** The digest of the image's configuration, which Docker calls its ID. */
  id: string;
  /** For a reference: its name, and the digest that the registry gave for it. */
  origin?: { ref: string; digest: string };
  /** The manifest's, or else the image's. */
  entrypoint: string[];
  command: string[];
  /** Absolute, and without links. */
  workdir: string;
  env: Record<string, string>;
  stopSignal?: StopSignal;
  /** The only user of its namespace. On the host, it is the service's user. */
  user: ImageUser;
  /** The TCP ports of EXPOSE, for advice. */
  exposed: number[];
  /** For each path of the spec's `data`, `writable` and `assets`: its directory in the release, without links. */
  places: Record<string, string>;
}

/** What the leader learns of an image, for plans and advice. */
export type ImageSummary = Pick<ImageSettings, 'arch' | 'id' | 'origin' | 'user' | 'workdir' | 'exposed'> & {
  /** Of its entrypoint, command, directory and exposed ports, which two builds of one Dockerfile share. From 0.9.0 on. */
  startDigest?: string;
};
