/** The previous release, which the mixed simulation runs beside the working tree. */

export interface Release {
  /** Version and abbreviated commit. */
  name: string;
  /** All 40 digits. Its src/ comes from the git history. */
  commit: string;
  /** Today's name of an export, and its name in this release: `name`, or `src/file.ts#name` where several files export it. */
  formerNames: Record<string, string>;
}

export const released: Release = {
  name: '0.9.0-59d584c6',
  commit: '59d584c6536a43e1cd512dc8f3683b40bc82869a',
  formerNames: {
    activate: 'src/agent/node/in-cluster.ts#activate',
    commit: 'src/agent/node/in-cluster.ts#commit',
    rollback: 'src/guard/commands/rollback.ts#rollback',
  },
};
