#cloud-config
# Installs Shoal on Debian 12, Ubuntu 22.04 or later, and creates or joins a cluster. See docs/install.md.
write_files:
  - path: /run/shoal-setup.env
    permissions: "0600"
    content: |
      # Where you have published the .deb, and its checksum from SHA256SUMS.
      PACKAGE_URL=''
      PACKAGE_SHA256=''
      # Leave empty on the first machine. On the others, paste a token from `shoal cluster token create`.
      JOIN_TOKEN=''
      # An address or an interface. Leave empty to detect it.
      BIND=''
  - path: /run/shoal-setup.sh
    permissions: "0600"
    content: |
      set -eu
      . /run/shoal-setup.env
      rm /run/shoal-setup.env
      : "${PACKAGE_URL:?set it in the user data}" "${PACKAGE_SHA256:?set it in the user data}"
      package=$(mktemp -d)/shoal.deb
      curl --fail --silent --show-error --location --retry 5 --output "$package" "$PACKAGE_URL"
      echo "$PACKAGE_SHA256  $package" | sha256sum --check
      DEBIAN_FRONTEND=noninteractive apt-get install --yes "$package"
      rm "$package"
      if [ -z "$JOIN_TOKEN" ]; then
        # The output contains join tokens, which must stay out of cloud-init's log and the serial console.
        shoal cluster init ${BIND:+--bind "$BIND"} >/dev/null
      else
        echo "$JOIN_TOKEN" | shoal cluster join ${BIND:+--bind "$BIND"} -
      fi
package_update: true
packages: [curl, ca-certificates]
runcmd:
  - [sh, /run/shoal-setup.sh]
