// Preloaded: a tool that tries to reach any host fails instead.
require("net").Socket.prototype.connect = () => {
  throw new Error("the network must not be used");
};
