// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import "./Common.sol";

abstract contract App is Lists {
    bool public allowAnyDevice;
    bool public requireTcbUpToDate;

    event ComposeHashAdded(bytes32 composeHash);
    event DeviceAdded(bytes32 deviceId);

    function initialize(address first, bool frozen, bool tcb, bool anyDevice, bytes32 device, bytes32 compose) external {
        setFirstOwner(first);
        (upgradesDisabled, requireTcbUpToDate, allowAnyDevice) = (frozen, tcb, anyDevice);
        listed[List.Device][0][device] = device != 0;
        listed[List.Compose][0][compose] = compose != 0;
        if (device != 0) emit DeviceAdded(device);
        if (compose != 0) emit ComposeHashAdded(compose);
    }

    function allowedComposeHashes(bytes32 v) external view returns (bool) { return listed[List.Compose][0][v]; }
    function allowedDeviceIds(bytes32 v) external view returns (bool) { return listed[List.Device][0][v]; }
    function setAllowAnyDevice(bool any) external onlyOwner { allowAnyDevice = any; }
    function setRequireTcbUpToDate(bool required) external onlyOwner { requireTcbUpToDate = required; }

    function isAppAllowed(Machine calldata m) public view virtual returns (bool, string memory) {
        return verdict(objection(m, 0));
    }

    function objection(Machine calldata m, uint256 row) internal view virtual returns (string memory) {
        if (requireTcbUpToDate && !same(m.tcbStatus, "UpToDate")) return "TCB status is not up to date";
        if (!listed[List.Compose][row][m.composeHash]) return "Compose hash not allowed";
        return allowAnyDevice || listed[List.Device][row][m.deviceId] ? "" : "Device not allowed";
    }
}

/// Answers as DstackApp does before dstack 0.6.4.
contract OldApp is App {
    function addComposeHash(bytes32 v) external { set(List.Compose, 0, v, true); emit ComposeHashAdded(v); }
    function removeComposeHash(bytes32 v) external { set(List.Compose, 0, v, false); }
    function addDevice(bytes32 v) external { set(List.Device, 0, v, true); emit DeviceAdded(v); }
    function removeDevice(bytes32 v) external { set(List.Device, 0, v, false); }

    function supportsInterface(bytes4 id) external pure returns (bool) {
        return id == 0x01ffc9a7 || id == 0x1e079198 || id == 0x8fd37527;
    }
}

/// Answers as DstackApp does in dstack 0.6.9.
contract EpochApp is App, Restrictions {
    uint256 public currentAppEpoch;
    bool private needsImage;

    function allowedComposeHashesAtEpoch(uint256 e, bytes32 v) external view returns (bool) {
        return listed[List.Compose][e][v];
    }

    function allowedDeviceIdsAtEpoch(uint256 e, bytes32 v) external view returns (bool) {
        return listed[List.Device][e][v];
    }

    function addComposeHashAtEpoch(uint256 e, bytes32 v) external { fill(List.Compose, e, e, v, true); }
    function removeComposeHashAtEpoch(uint256 e, bytes32 v) external { fill(List.Compose, e, e, v, false); }
    function removeComposeHashAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Compose, a, b, v, false); }
    function addDeviceAtEpoch(uint256 e, bytes32 v) external { fill(List.Device, e, e, v, true); }
    function removeDeviceAtEpoch(uint256 e, bytes32 v) external { fill(List.Device, e, e, v, false); }
    function removeDeviceAtEpochs(uint256 a, uint256 b, bytes32 v) external { fill(List.Device, a, b, v, false); }
    function allowAnyOsImage() external view returns (bool) { return !needsImage; }
    function setAllowAnyOsImage(bool any) external onlyOwner { needsImage = !any; }
    function allowedOsImagesAtEpoch(uint256 e, bytes32 v) external view returns (bool) { return listed[List.Image][e][v]; }
    function addOsImageHashAtEpoch(uint256 e, bytes32 v) external { fill(List.Image, e, e, v, true); }
    function addLaunchTicket(bytes32 v, string calldata) external { set(List.Ticket, 0, v, true); }
    function requireLaunchTicket() external view returns (bool) { return needsTicket; }
    function setRequireLaunchTicket(bool required) external onlyOwner { needsTicket = required; }

    function advanceAppEpoch(uint256 expected) external onlyOwner {
        require(currentAppEpoch++ == expected, "Unexpected app epoch");
    }

    function supportsInterface(bytes4 id) external pure returns (bool) {
        return id == 0x01ffc9a7 || id == 0x1e079198 || id == EPOCH_AUTH || id == 0x8c0524c4;
    }

    function isAppAllowed(Machine calldata m) public view override returns (bool, string memory) {
        if (currentAppEpoch == 0 && !needsTicket && !needsVariant) return super.isAppAllowed(m);
        return verdict("App epoch requires epoch-aware authorization");
    }

    function authorizeApp(Question calldata q) external view returns (Answer memory a) {
        uint256 row = chosen(q.appEpoch, a.appEpoch = currentAppEpoch);
        if (lacksTicket(q)) a.reason = "Invalid launch ticket";
        else if (row > currentAppEpoch) a.reason = "Requested app epoch is not active";
        else a.reason = objection(q.machine, row);
        if (same(a.reason, "")) (a.allowed, a.reason) = verdict(variantObjection(q));
    }

    function objection(Machine calldata m, uint256 row) internal view override returns (string memory reason) {
        reason = super.objection(m, row);
        if (same(reason, "") && needsImage && !listed[List.Image][row][m.osImageHash]) return "OS image not allowed by app";
    }

    function fill(List list, uint256 first, uint256 last, bytes32 value, bool on) private {
        require(first <= last && last <= currentAppEpoch + 1, "Invalid app epoch range");
        bytes32 policy = list == List.Compose ? keccak256("compose-hash") : keccak256(list == List.Device ? bytes("device") : bytes("os-image"));
        for (; first <= last; first++) {
            set(list, first, value, on);
            emit EpochPolicyChanged(policy, value, first, on);
        }
    }
}
