/** The pages that a host requests from a new release before any visitor does. Programs read these names. */

/** A deployment asks for the pages that the manifest lists, and with 'all' also for `/`. */
export const smokeScopes = ['all', 'listed'] as const;
export type SmokeScope = (typeof smokeScopes)[number];

/** 'due': the new process has not passed a health check yet. */
export const smokeStates = ['due', 'running', 'passed', 'failed'] as const;
export type SmokeState = (typeof smokeStates)[number];

export interface SmokeFailure {
  page: string;
  /** The manifest lists the page. */
  listed: boolean;
  attempts: number;
  /** What the last attempt got, such as "status 500". It quotes nothing else of the response. */
  got: string;
  /** The same for the old process, or '' if there was none. */
  gotBefore: string;
}

export const responseEnds = ['whole', 'stalled', 'cut'] as const;

/** It quotes nothing of the application, so every role may read it. */
export interface PageResult {
  /** null without a response. */
  status: number | null;
  /** 'whole' includes a body that still flows. 'stalled': the time ran out. 'cut': the connection failed or ended early. */
  end: (typeof responseEnds)[number];
}

/** What the serving process of one host answered, in the order of `PageChecks.paths`. The last ones may be missing. */
export interface HostPages {
  nodeId: string;
  /** The buildHash of that process. */
  release: string;
  results: PageResult[];
  /** A page that redirects a call in plain HTTP to HTTPS. */
  redirected?: string;
}

/** The pages that a deployment requests around a migration, on a few hosts. */
export interface PageChecks {
  paths: string[];
  /** For an internal service: after a success, these pages and the health path get a call in plain HTTP. */
  calls?: string[];
  /** Just before the `releaseCommand`. */
  before?: HostPages[];
  /** Just before the deployment ends. */
  after?: HostPages[];
}

/** A page that fails when its deployment ends. */
export interface FailingPage {
  nodeId: string;
  page: string;
  /** Such as "status 500". */
  got: string;
  /** The same before the `releaseCommand`, or '' if it was not requested then. */
  gotBefore: string;
}

/** Stands for `smoke: off` in a release without a domain. Nodes of 0.9.0 refuse that key there, but accept a variable. */
export const smokeVariable = 'CLAUDECLUSTER_SMOKE';

/** 'login': a file that exists only for credentials. 'settings': one such as secrets.json, with a password in it. */
export const privateKinds = ['env', 'git', 'key', 'login', 'settings', 'build-secret'] as const;

/** A file of a release that no visitor may get. */
export interface PrivateFile {
  /** From the top of the release, or absolute in an image. */
  path: string;
  kind: (typeof privateKinds)[number];
  /** For a 'build-secret': its name. */
  secret?: string;
  /** The SHA-256 of the file, in hex. It stays in the release, because it would help to guess a weak password. */
  digest: string;
}

/** A private file with which a new process has answered a request for `page`. */
export interface ServedSecret extends Omit<PrivateFile, 'digest'> {
  page: string;
}
