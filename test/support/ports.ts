/**
 * A port on which nothing listens. It lies below the ranges that the kernel and the demo allocate
 * from, so another test cannot be given it, as it could a port that was just closed.
 */
export const closedPort = 10_009;
