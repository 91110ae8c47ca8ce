/** What a move needs to know about all units of a service. */
import { engines } from '../../services/databases.ts';
import { jobUnit, type ServicePaths, serviceUnit } from '../../systemd/service-paths.ts';
import { databaseUnit } from '../service/database.ts';
import { findOperatorFiles, type UnitHost } from '../service/derived-unit.ts';

/** The units that run as the service's user, or are about to. A step is left out. Throws ClusterError. */
export async function findRunningUnits({ paths: { name }, systemctl }: UnitHost): Promise<string[]> {
  const output = await systemctl(['show', `claudecluster-*@${name}.service`, '--property=Id,User,ActiveState']);
  return output.split('\n\n').flatMap((block) => {
    const read = (property: string): string => new RegExp(`^${property}=(.*)$`, 'm').exec(block)?.[1] ?? '';
    const runs = read('User') === `ccs-${name}` && !['inactive', 'failed'].includes(read('ActiveState'));
    return runs && !read('Id').startsWith('claudecluster-step-') ? read('Id') : [];
  });
}

/** Root's own drop-ins are below /run, and the next host gets its own. */
export function findLastingDropIns(paths: ServicePaths): string[] {
  const units = [serviceUnit(paths.name), jobUnit(paths.name), ...engines.map((engine) => databaseUnit(engine, paths))];
  return units.flatMap((unit) => findOperatorFiles(paths, unit)).filter((file) => !file.startsWith('/run/'));
}
