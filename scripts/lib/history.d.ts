/** Throws an Error with the git command to run if the clone at `root` lacks the commit. */
export function requireCommit(root: string, name: string, commit: string): Promise<void>;
