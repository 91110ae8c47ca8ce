/**
 * The form in which a release has a site's `_headers` and `_redirects`. Packing writes it (project/pack/rule-files.ts), and the
 * file server applies it (sandbox/files/rules.ts). So an older release keeps its behaviour. Builtins only.
 */

/** In the directory of `static`, and at the top of a release's kept assets. */
export const rulesFile = '.site-rules.json';
export const rulesBytesMax = 2 << 20;

export interface HeaderRule {
  /** A decoded path, for which `isPattern` holds. */
  from: string;
  /** The names are in lower case. */
  headers: [name: string, value: string][];
}

export interface RedirectRule {
  from: string;
  /** An encoded path or URL, which may have placeholders. */
  to: string;
  status: number;
  /** It applies even if the path has a file. */
  force: boolean;
}

export interface SiteRules {
  headers: HeaderRule[];
  redirects: RedirectRule[];
}

export const redirectStatuses = [301, 302, 303, 307, 308];
/** With these, the target's content is the response. */
export const rewriteStatuses = [200, 401, 403, 404, 410, 451];
export const placeholders = /:([A-Za-z]\w*)/g;

export const isRuleSource = (path: string): boolean => /(^|\/)_(headers|redirects)$/i.test(path);

/** It may have passwords, and so may an editor's copy of it. */
export const isNetlifyConfig = (path: string): boolean => /(^|\/)netlify\.toml(~|\.(txt|bak|old|orig))?$/i.test(path);

/** A second splat, or one beside a placeholder, would let a long request keep the server busy. */
export const isPattern = (path: string): boolean =>
  path.startsWith('/') && path.length <= 1_000 && !/\*.*\*|\/:[^/]*\*/s.test(path);

export const isHeader = (name: string, value: string): boolean =>
  /^[a-z][\w.-]*$/.test(name) && /^[\t -~]{0,8000}$/.test(value);

/** A rule that set one of these would corrupt responses. */
export const isServersHeader = (name: string): boolean =>
  /^(accept-ranges|connection|content-(encoding|length|range)|date|etag|keep-alive|last-modified|location|trailer|transfer-encoding|upgrade)$/.test(
    name,
  );
