// Names of the managed blocks that belong to no pool.

/** The block that holds the backends or upstreams of all services. */
export const servicesBlock = "services";

/**
 * The block that holds HAProxy's routing rules for services. It is the only block that may occur
 * several times, because each frontend needs its own.
 */
export const routesBlock = "routes";

/** The block in the nginx location that reports the live config generation. */
export const generationBlock = "generation";
