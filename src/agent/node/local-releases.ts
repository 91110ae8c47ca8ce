import { asClusterError } from '../../errors.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { LocalReleases } from '../../ports/release-info.ts';
import type { Admit } from '../../release/signed/admit.ts';
import { verifyRelease } from '../../release/verify.ts';

/** Implements the LocalReleases port on a node's disk. A release that `admit` refuses is not a valid update target. */
export function localReleases(base: string, admit: Admit): LocalReleases {
  return {
    inspect: async (buildHash) => {
      try {
        const hash = buildHash ?? readInstalled(base);
        if (hash === null) {
          const next = 'restart the service to convert the plain dist/ directory into a release';
          return { invalid: `${base}/dist is not a link to a release`, next };
        }
        const { version, totalBytes, inodes, path } = await verifyRelease(base, hash);
        await admit(path, hash);
        return { version, sizeBytes: totalBytes, inodes };
      } catch (thrown) {
        const { message, detail } = asClusterError(thrown);
        const next = detail.next ?? 'import the build with `claudecluster update DIST`';
        return { invalid: detail.seen === undefined ? message : `${message}: ${detail.seen}`, next };
      }
    },
  };
}
