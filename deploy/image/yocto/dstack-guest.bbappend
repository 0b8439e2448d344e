# Puts the guest agent of dstack-node in place of the one that the recipe dstack-guest installs. Copy this file into a
# layer of yours, and name in local.conf the folder that `npm run image -- --lean` has written:
#   DSTACK_NODE_IMAGE = "/path/to/dstack-node/build/image"

DSTACK_NODE_IMAGE ?= ""

# The recipe runs again when a file there changes.
do_install[file-checksums] += "${DSTACK_NODE_IMAGE}:True"

do_install:append() {
    test -x "${DSTACK_NODE_IMAGE}/bin/dstack-guest-agent" ||
        bbfatal "DSTACK_NODE_IMAGE must be the folder that npm run image has written"
    rm ${D}${bindir}/dstack-guest-agent
    cp -R --no-preserve=ownership "${DSTACK_NODE_IMAGE}/." ${D}${prefix}/
}

FILES:${PN} += "${prefix}/lib/dstack"
RDEPENDS:${PN} += "libstdc++"
# Node comes without the symbols that this check wants to take out itself.
INSANE_SKIP:${PN} += "already-stripped"
