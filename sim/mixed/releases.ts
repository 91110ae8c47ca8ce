/** The released versions that the mixed simulation runs beside the working tree. */

export interface Release {
  /** Version and abbreviated commit. */
  name: string;
  /** All 40 digits. Its src/ comes from the git history. */
  commit: string;
  /** Today's name of an export, and its name in this release: `name`, or `src/file.ts#name` where several files export it. */
  formerNames: Record<string, string>;
  /** A file whose exports replace those of the same name, for what this release lacks. */
  standIns?: string;
  /** Exports that come from the working tree: this release has the same logic, but does not export it. */
  borrowed?: string[];
}

const formerNames: Release['formerNames'] = {
  parseVoterHold: 'parseByHand',
  runSelfMaintenance: 'ownUpkeep',
  readClusterEpoch: 'presentEpoch',
  createReleaseVerifier: 'createLookWatch',
  verifyNodeReleases: 'lookAtReleases',
  runsOtherRelease: 'runsOther',
  findReleaseDamage: 'whyNotWhole',
};

/** The newest comes first: most seeds use it. */
export const releases: Release[] = [
  {
    name: '0.9.0-59d584c6',
    commit: '59d584c6536a43e1cd512dc8f3683b40bc82869a',
    formerNames: {
      activate: 'src/agent/node/in-cluster.ts#activate',
      commit: 'src/agent/node/in-cluster.ts#commit',
      rollback: 'src/guard/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.8.0-5ce70289',
    commit: '5ce7028986fb3521f78d1818a8e11706ad4e9cd2',
    formerNames: {
      activate: 'src/agent/node/in-cluster.ts#activate',
      commit: 'src/agent/node/in-cluster.ts#commit',
      rollback: 'src/guard/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.7.0-560a35c7',
    commit: '560a35c77900d3dc31b09e41ac0ad241500f06f0',
    formerNames: {
      activate: 'src/agent/node/in-cluster.ts#activate',
      commit: 'src/agent/node/in-cluster.ts#commit',
      rollback: 'src/guard/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.6.0-5dbb63d5',
    commit: '5dbb63d531e3ad7891e26a74378b60b11708da0d',
    formerNames: {
      activate: 'src/agent/node/in-cluster.ts#activate',
      commit: 'src/agent/node/in-cluster.ts#commit',
      rollback: 'src/guard/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.5.0-0c338abc',
    commit: '0c338abc201660e5f10e6675e821a7b70b544222',
    formerNames: {
      activate: 'src/host/commands/in-cluster.ts#activate',
      commit: 'src/host/commands/in-cluster.ts#commit',
      rollback: 'src/host/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.4.0-5aa8a9fa',
    commit: '5aa8a9fa99b92ac10ca052334a2dc1d0542e02fc',
    formerNames: {
      activate: 'src/host/commands/activate.ts#activate',
      commit: 'src/host/commands/commit.ts#commit',
      rollback: 'src/host/commands/rollback.ts#rollback',
    },
  },
  {
    name: '0.4.0-8e8ad94',
    commit: '8e8ad947dd17c67611a3c5ac62e5ecf36ff5183c',
    formerNames: {
      ...formerNames,
      activate: 'src/host/verb-activate.ts#activate',
      commit: 'src/host/verb-commit.ts#commit',
      rollback: 'src/host/verb-rollback.ts#rollback',
    },
  },
  {
    name: '0.1.0-0a60ba1',
    commit: '0a60ba12d7258b1ff172fa93087b829f7773a94e',
    formerNames,
    standIns: 'sim/mixed/stand-ins-0-1-0.ts',
    borrowed: ['parseAs', 'findReleaseDamage'],
  },
];
